"""Write the synthetic support tickets in `tickets/`. The offices differ in size and topics, and each lacks a topic."""

import csv
import random
from pathlib import Path

SUBJECTS = {
    "account": "password, login, username, profile, passcode, access code, sign-up form, user role, avatar, nickname",
    "billing": "invoice, refund, payment, receipt, monthly fee, credit card, discount, tax rate, deposit, price",
    "delivery": "parcel, courier, shipment, package, postage, tracking number, pallet, freight, van, drop-off",
    "hardware": "screen, battery, keyboard, charger, cable, fan, printer, mouse, speaker, camera",
}
SENTENCES = [
    "I have a problem with the {}",
    "Please check the {} today",
    "The {} is wrong again",
    "Who can help with the {}?",
    "Hello, any news about my {}?",
    "Urgent: the {} needs attention",
    "A question about our {}",
    "Nobody replied about the {}",
    "We are unhappy with the {}",
    "Can I change the {}?",
    "Call me about the {}, please",
    "What happened to the {}?",
]
OFFICES = ["leeds", "porto", "osaka"]
WEIGHTS = {"account": [0, 1, 1], "billing": [3, 0, 1], "delivery": [1, 1, 0], "hardware": [2, 1, 1]}

rng = random.Random(1)
rows = {office: [] for office in OFFICES}
for topic, subjects in SUBJECTS.items():
    for subject in subjects.split(", "):
        for sentence in SENTENCES:
            (office,) = rng.choices(OFFICES, WEIGHTS[topic])
            rows[office].append((sentence.format(subject), topic))
for office, tickets in rows.items():
    rng.shuffle(tickets)
    with (Path(__file__).parent / "tickets" / f"{office}.csv").open("w", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows([("text", "topic"), *tickets])

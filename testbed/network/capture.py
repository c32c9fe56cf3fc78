"""The description of a packet capture, shared by the runner and the emulated network."""

from dataclasses import dataclass

SUMMARY_FILE = "captures.json"
MAX_PACKETS = 250_000
"""Packets per run, divided equally among its captures."""


@dataclass(frozen=True)
class Capture:
    """A capture of both directions of an interface."""

    file: str
    """Name of the pcap file in the run's directory."""
    node: str
    interface: str

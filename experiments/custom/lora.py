"""LoRA fine-tuning of a pretrained text encoder on synthetic reviews. Requires the `huggingface` extra."""

from itertools import product

from peft import LoraConfig, get_peft_model
from transformers import AutoModelForSequenceClassification, AutoTokenizer, DataCollatorWithPadding
from transformers.utils import logging

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
SUBJECTS = ["film", "meal", "book", "hotel room", "concert", "service"]
TEMPLATES = ["the {} was {}", "I thought that the {} was {}", "honestly, the {} is {}"]
ADJECTIVES = [
    ["bad", "awful", "poor", "dull", "boring", "horrible", "mediocre", "unpleasant", "dreadful", "disappointing"],
    ["good", "great", "lovely", "superb", "nice", "excellent", "enjoyable", "pleasant", "delightful", "impressive"],
]

logging.set_verbosity_error()
logging.disable_progress_bar()


def load():
    """Return tokenised reviews. The test set uses adjectives that do not occur in training."""
    tokeniser = AutoTokenizer.from_pretrained(MODEL)

    def encode(templates, adjectives):
        return [
            {**tokeniser(template.format(subject, adjective)), "label": label}
            for label in (0, 1)
            for template, subject, adjective in product(templates, SUBJECTS, ADJECTIVES[label][adjectives])
        ]

    return {
        "train": encode(TEMPLATES, slice(0, 7)),
        "test": encode(TEMPLATES[:1], slice(7, None)),
        "collate_fn": DataCollatorWithPadding(tokeniser),
    }


def build_model(data):
    """Return the frozen encoder with trainable adapters and a new classification head."""
    model = AutoModelForSequenceClassification.from_pretrained(MODEL, num_labels=data.num_classes)
    config = LoraConfig(task_type="SEQ_CLS", r=8, lora_alpha=16, lora_dropout=0.1, target_modules=["query", "value"])
    return get_peft_model(model, config)

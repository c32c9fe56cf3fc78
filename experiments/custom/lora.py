"""Fine-tuning of a Hugging Face model on one CSV file of text and labels per site. Requires the `huggingface` extra.

To save a trained model for `from_pretrained`, run: python lora.py RESULTS ALGORITHM OUTPUT
"""

import argparse
from pathlib import Path

import torch
from transformers import AutoConfig, AutoModelForSequenceClassification, AutoTokenizer
from transformers.utils import logging

import testbed as tb
from testbed.errors import UserError
from testbed.workload.datasets.table_text import read_labelled_text

MODEL = "sentence-transformers/all-MiniLM-L6-v2"  # a name on the Hugging Face Hub, or a folder
FILES = "tickets/*.csv"  # each file is named after its site
TEXT_COLUMN = "text"
LABEL_COLUMN = "topic"
LORA_RANK = 4  # 0 trains only the head
MAX_TOKENS = 128  # longer texts are truncated

HERE = Path(__file__).parent  # MODEL and FILES are relative to this

logging.set_verbosity_error()
logging.disable_progress_bar()


def load_pretrained(auto_class, **options):
    """Load a part of MODEL. The first call downloads it."""
    folder = HERE / Path(MODEL).expanduser()
    try:
        return auto_class.from_pretrained(folder if folder.is_dir() else MODEL, **options)
    except (OSError, ValueError) as error:
        cause = str(error).strip().partition("\n")[0].rstrip(".")
        hint = "check the name and your connection, or set MODEL to a folder that save_pretrained wrote"
        raise UserError(f'cannot load "{MODEL}" ({cause[:250]}); {hint}') from error


def load_tokeniser():
    """Return the model's tokeniser, with a padding token."""
    tokeniser = load_pretrained(AutoTokenizer, config=load_pretrained(AutoConfig))
    if len(tokeniser) <= len(tokeniser.all_special_tokens):
        raise UserError(f'"{MODEL}" has no vocabulary; save its tokeniser there too')
    if tokeniser.pad_token is None:  # as in GPT-2
        tokeniser.pad_token = tokeniser.eos_token
    tokeniser.model_max_length = min(MAX_TOKENS, tokeniser.model_max_length)
    return tokeniser


def read_data():
    """Return each site's training and test set of (text, class index) pairs, and the class names."""
    return read_labelled_text(HERE / FILES, TEXT_COLUMN, LABEL_COLUMN)


def load():
    """Return the datasets, and the function that tokenises a batch."""
    data = read_data()
    tokeniser = load_tokeniser()

    def collate(samples):
        texts, labels = zip(*samples, strict=True)
        inputs = tokeniser(list(texts), padding=True, truncation=True, return_tensors="pt")
        return {**inputs, "labels": torch.tensor(labels)}

    return {"train": data.train, "test": data.test, "collate_fn": collate}


def build_model(data):
    """Return the frozen model with a trainable classification head, and with LoRA adapters unless their rank is 0."""
    model, report = load_pretrained(
        AutoModelForSequenceClassification,
        id2label=dict(enumerate(data.class_names)),
        label2id={name: index for index, name in enumerate(data.class_names)},
        problem_type="single_label_classification",
        pad_token_id=load_tokeniser().pad_token_id,
        dtype=torch.float32,
        ignore_mismatched_sizes=True,  # replaces a head for another number of classes
        output_loading_info=True,
    )
    model.base_model.requires_grad_(False)
    # Weights that the checkpoint lacks are random, so they are trained and saved with the head.
    head = {name: p for name, p in model.named_parameters() if p.requires_grad or name in report["missing_keys"]}
    if LORA_RANK:
        from peft import LoraConfig, get_peft_model  # slow to import, and `load` does not need it

        layers = [name.rpartition(".")[0] for name in head]
        config = LoraConfig(r=LORA_RANK, lora_alpha=2 * LORA_RANK, target_modules="all-linear", exclude_modules=layers)
        model = get_peft_model(model, config)
    for parameter in head.values():
        parameter.requires_grad_(True)
    return model.train()


def export(results, algorithm, output, seed=None):
    """Save a run's final model, with its adapters merged, and the tokeniser. The settings must be those of the run."""
    state = tb.load(results).state_dict(algorithm, seed)
    model = build_model(read_data())
    for name, parameter in model.named_parameters():
        if parameter.requires_grad and (name not in state or state[name].shape != parameter.shape):
            raise UserError(f"{results} has another model, rank or set of classes; restore them or run it again")
    model.load_state_dict(model.state_dict() | state)
    if LORA_RANK:
        model = model.merge_and_unload()
    model.save_pretrained(output)
    load_tokeniser().save_pretrained(output)
    print(f"wrote {output}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=export.__doc__)
    for argument in ("results", "algorithm", "output"):
        parser.add_argument(argument)
    parser.add_argument("--seed", type=int)
    try:
        export(**vars(parser.parse_args()))
    except UserError as error:
        parser.exit(2, f"{error}\n")

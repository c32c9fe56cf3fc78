"""The phrases from which descriptions of a setup are built, and their merging across configurations."""

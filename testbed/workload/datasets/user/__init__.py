"""Users' loaders, PyTorch datasets and tables, an optional part. Start with `loader.py`."""

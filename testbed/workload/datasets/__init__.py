"""The datasets. Start with `registry.py`.

user/  users' loaders, PyTorch datasets and tables (optional)
"""

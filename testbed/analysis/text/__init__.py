"""Text descriptions of results, shared by the terminal, figures and reports. Start with `headline.py`."""

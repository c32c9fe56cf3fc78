"""Terminal output: progress displays, tables and logging. Start with `listener.py`; `answer.py` prints the result."""

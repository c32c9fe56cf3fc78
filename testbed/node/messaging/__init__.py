"""Operations between nodes, on any transport. Start with `mailbox.py`, which matches messages to receives."""

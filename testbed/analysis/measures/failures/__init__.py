"""What failures did to finished runs. Start with `resilience.py`; `stalls.py` detects a stall after a failure."""

"""Formatting of durations for progress messages."""


def format_duration(seconds: float) -> str:
    """Format a duration as "41 s", "3 min" or "2 h 5 min"."""
    minutes = round(seconds / 60)
    if seconds < 100:
        return f"{seconds:.0f} s"
    return f"{minutes} min" if minutes < 100 else f"{minutes // 60} h {minutes % 60} min"

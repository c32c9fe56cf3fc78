"""Commands that build on runs, each in its own folder. All are optional parts."""

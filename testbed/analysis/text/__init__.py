"""Results in sentences, for the terminal, figures and pages."""

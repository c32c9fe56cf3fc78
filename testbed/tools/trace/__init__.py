"""Export of a run to Perfetto and other trace viewers."""

"""The text and the tables that compare final scores."""

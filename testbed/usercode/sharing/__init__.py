"""The classes that the files of the data, the model and the algorithms have in common."""

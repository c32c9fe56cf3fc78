"""Vectors that stay on a GPU, and the errors of a full or occupied one."""

"""The names and addresses that a Mininet script or a user's controller expects, in place of those of the planner."""

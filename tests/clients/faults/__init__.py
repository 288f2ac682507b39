"""All kinds of programs against each fault of one node."""

"""Pure checkers of what clients observed and members applied. Each returns a list of violations."""

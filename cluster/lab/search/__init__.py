"""Finds, shrinks and confirms failing test cases, whatever the cases consist of."""

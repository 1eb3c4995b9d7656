"""Creates, changes and deletes clusters."""

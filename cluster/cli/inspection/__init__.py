"""Commands that show the state, logs and problems of clusters."""

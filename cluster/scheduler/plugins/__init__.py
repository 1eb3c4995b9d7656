"""The scheduling plugins, one per file, under upstream's names."""

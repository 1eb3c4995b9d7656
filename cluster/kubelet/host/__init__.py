"""Manages the node itself: its capacity, directories, Node object, plugins and shutdown."""

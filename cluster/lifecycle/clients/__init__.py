"""Finds kubectl and helm, and downloads them for hosts that lack them."""

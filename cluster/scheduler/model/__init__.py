"""A pod's scheduling requirements, parsed once into plain values. Nodes are not known here."""

"""Bugs to plant in a real cluster, one for each experiment of the catalogue.

Belongs here: what each bug replaces, how it gets into the processes of one cluster, and the
command that checks whether its experiment finds it.
"""

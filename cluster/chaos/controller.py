"""The location of the experiment controller in the actor specs of older releases."""

from cluster.lab.chaos.controller import ExperimentController

__all__ = ["ExperimentController"]

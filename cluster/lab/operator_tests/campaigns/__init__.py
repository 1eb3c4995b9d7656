"""Generates trials from a CRD and an example object, and judges them without a specification."""

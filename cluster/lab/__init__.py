"""The laboratory: experiments, stress tests, operator tests, simulations and their results."""

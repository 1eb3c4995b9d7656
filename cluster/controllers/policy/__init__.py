"""Controllers for quotas, disruption budgets and admission policies."""

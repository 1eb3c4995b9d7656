"""API Priority and Fairness: decides which requests run, wait or are rejected.

This package holds FlowSchema matching, the priority levels with their seats and queues, and the
default objects of both. A watch holds no seat once its response has started.
"""

"""`raykube dashboard`: a live view of a cluster's hosts, store, workloads and experiments.

Three independent sources fill one `State`, so the page keeps working when any of them is down:
`feed` (the supervisor and the runs), `store_monitor` and `api_monitor`. The `views` render that
state as HTML, which the page requests several times a second.
"""

"""Usage: etcd_fsync.py ADDRESS SECONDS. Fails if WAL fsyncs now take longer on average."""

import sys
import time
from http.client import HTTPConnection

METRIC = "etcd_disk_wal_fsync_duration_seconds"
address, limit_s = sys.argv[1:]


def scrape():
    connection = HTTPConnection(address, 2379)
    connection.request("GET", "/metrics")
    lines = connection.getresponse().read().decode().splitlines()
    values = dict(line.split() for line in lines if line.startswith(METRIC))
    return float(values[f"{METRIC}_sum"]), float(values[f"{METRIC}_count"])


sum_before, count_before = scrape()
time.sleep(1)
sum_after, count_after = scrape()
mean_s = (sum_after - sum_before) / max(1, count_after - count_before)
if mean_s > float(limit_s):
    sys.exit(f"{METRIC} averages {mean_s:.3f}")

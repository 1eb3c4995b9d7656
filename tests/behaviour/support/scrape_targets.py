"""Scrapes the schedulers and controller managers from a pod that has the host's curl."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable

from patience import eventually

_ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
_CLIENT = """
import ssl, sys, urllib.error, urllib.request
ca, token, *urls = sys.argv[1:]
for url in urls:
    request = urllib.request.Request(url, headers={"Authorization": "Bearer " + token})
    try:
        response = urllib.request.urlopen(request, context=ssl.create_default_context(cafile=ca))
    except urllib.error.HTTPError as error:
        response = error
    print(response.read().decode())
"""


def check(kubectl: Callable[..., str], namespace: str) -> None:
    """Check that every replica is published, and responds only to an authorized token."""
    selector = "app.kubernetes.io/name in (kube-scheduler,kube-controller-manager)"

    def urls() -> list[str]:
        slices = kubectl("get", "endpointslices", "-nkube-system", "-l", selector, "-ojson")
        return [
            f"https://{endpoint['addresses'][0]}:{each['ports'][0]['port']}/metrics"
            for each in json.loads(slices)["items"]
            for endpoint in each["endpoints"]
        ]

    def scrape(token: str, suffix: str = "") -> str:
        client = f"python3 -c {shlex.quote(_CLIENT)} {_ACCOUNT}/ca.crt {token} "
        script = client + " ".join(url + suffix for url in urls())
        return kubectl("exec", "-n", namespace, "scraper", "--", "sh", "-c", script)

    kubectl("run", "-n", namespace, "scraper", "--image=any", "--command", "--", "sleep", "999")
    kubectl("create", "clusterrole", "scraper", "--verb=get", "--non-resource-url=/metrics")
    account = f"--serviceaccount={namespace}:default"
    kubectl("create", "clusterrolebinding", "scraper", "--clusterrole=scraper", account)
    token = f"$(cat {_ACCOUNT}/token)"
    eventually(lambda: scrape(token).count("leader_election_master_status{") == 4, urls)
    assert scrape(token, "/slis").count("may not get the path /metrics/slis") == 4
    assert scrape("wrong").count("valid bearer token") == 4
    kubectl("delete", "clusterrole,clusterrolebinding", "scraper")
    kubectl("delete", "-n", namespace, "pod", "scraper", "--now")

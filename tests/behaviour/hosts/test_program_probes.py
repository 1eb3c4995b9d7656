"""The same programs run in every mode. runc as root is the reference, and passes all probes."""

from __future__ import annotations

import json
import shutil
from typing import Any

import debian_image
import pytest
from patience import eventually, seconds
from profile_hosts import login, mount_cgroups, profile_hosts
from ray_machines import Machine

from cluster.lab.harness.host_profiles import EXTERNAL
from cluster.lab.harness.hosts import Hosts

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(1800),
    pytest.mark.needs("host-profiles", "mmdebstrap", "cc", "runc", "proot", "uv", "x86-64"),
]
PROBE_COUNT = 48
PROOT_FAILS = """
    not_loopback port_is_listed log-to-pid-1
    chown-is-kept image-owner user-cannot-write-etc sudo-from-user sshd-root peer_user
"""
MODES = {
    # The host's profile, the executor, and the probes that fail.
    "runc": ("firewall", "runc", ""),
    "root": ("firewall", "builtin", ""),
    "subordinate-ids": ("user", "builtin", ""),
    "single-id": ("user-single-id", "auto", ""),
    "no-namespaces": ("restricted", "auto", "not_loopback"),
    "proot": ("restricted", "proot", PROOT_FAILS),
}


def up(hosts: Hosts, executor: str) -> Machine:
    if executor == "runc":
        mount_cgroups(hosts)
    user = login(hosts)
    shutil.copytree(debian_image.PROBES, hosts.shared / "probes")
    image = shutil.copy(debian_image.archive(), hosts.shared)
    small = ("--nodes=1", "--members=1", "--no-metrics", "--no-ingress")
    user.raykube("up", *small, f"--oci-runtime={executor}", f"--wait={seconds(120):.0f}s")
    user.raykube("images", "load", image)
    return user


def start(hosts: Hosts, name: str, script: str, **fields: Any) -> None:
    own_address = {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}
    container = {"name": "main", "image": debian_image.NAME, "command": ["sh", "-c", script]}
    fields["env"] = [own_address, {"name": "ROUTE", "value": EXTERNAL}]
    fields["volumeMounts"] = [{"name": "probes", "mountPath": "/probes", "readOnly": True}]
    spec = {
        "containers": [container | fields],
        "volumes": [{"name": "probes", "hostPath": {"path": str(hosts.shared / "probes")}}],
        "terminationGracePeriodSeconds": 1,
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    (hosts.shared / "pod.json").write_text(json.dumps(pod))
    user = login(hosts)
    user.kubectl("create", "-f", str(hosts.shared / "pod.json"))
    wait = ("wait", "--for=condition=Ready", f"pod/{name}", f"--timeout={seconds(90):.0f}s")
    assert user.tried("kubectl", *wait).returncode == 0, user.kubectl("logs", name)


@pytest.mark.parametrize("mode", MODES)
def test_only_the_documented_probes_fail(mode: str) -> None:
    profile, executor, failing = MODES[mode]
    with profile_hosts(profile, 1, ray=False, registry=False) as hosts:
        user = up(hosts, executor)
        script = "bash /probes/shell_probes.sh; python3 /probes/python_probes.py"
        start(hosts, "probes", script)
        log = user.kubectl("logs", "--follow", "probes")
        user.raykube("down")
    results = [line.split()[:2] for line in log.splitlines() if line.startswith(("ok ", "FAIL "))]
    failed = {name for result, name in results if result == "FAIL"}
    print(f"{mode}: {len(results) - len(failed)} of {len(results)} probes pass")
    assert (len(results), failed) == (PROBE_COUNT, set(failing.split())), log


@pytest.mark.needs("seaweedfs")
def test_seaweedfs_and_mariadbs_socket_login_work_without_namespaces() -> None:
    with profile_hosts("restricted", 1, ray=False, registry=False) as hosts:
        user = up(hosts, "auto")
        start(
            hosts,
            "db",
            "exec sh -e /probes/mariadb.sh",
            readinessProbe={"tcpSocket": {"port": 3306}, "periodSeconds": 1},
        )
        query = ("mariadb", "-Ne", "SELECT CURRENT_USER()")
        for name in ("root", "mysql"):
            assert user.kubectl("exec", "db", "--", "gosu", name, *query) == f"{name}@localhost\n"
        refused = user.tried("kubectl", "exec", "db", "--", "gosu", "app", *query, "--user=root")
        assert "Access denied" in refused.stderr

        user.kubectl("exec", "db", "--", "musl-probe", "kubernetes.default", "443")

        shutil.copy(shutil.which("weed") or "", hosts.shared / "probes")
        server = "exec /probes/weed server -dir=/tmp -filer"
        start(
            hosts, "weed", server, readinessProbe={"tcpSocket": {"port": 8888}, "periodSeconds": 1}
        )
        path = "/api/v1/namespaces/default/pods/weed:8888/proxy/file"
        content = hosts.shared / "probes/shell_probes.sh"
        eventually(lambda: user.kubectl("replace", "--raw", path, "-f", str(content)), usual_s=60)
        assert user.kubectl("get", "--raw", path) == content.read_text()
        listeners = [line for line in user.run("ss", "-Hltnp").splitlines() if '"weed"' in line]
        assert len(listeners) >= 6
        assert all("127." in line.split()[3] for line in listeners), listeners
        user.raykube("down")

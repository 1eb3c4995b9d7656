"""Finds out what a host lets this user do, and what pods lose as a result.

`raykube up` probes each host once. The result selects the cluster's kind of pod network, and is
what `up`, `doctor` and the host's Nodes report.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from actors.hosts.child import python_command
from cluster.engine.system import id_maps
from cluster.kubelet.network import availability
from cluster.machinery import user_emulation
from cluster.netfilter import command
from cluster.proxy import modes
from cluster.rootless import apparmor, logout, namespaces, outbound

if TYPE_CHECKING:
    from cluster.compose import ClusterSpec

OWN, TRANSLATED, HOST = "own", "translated", "host"
"""The kinds of pod network, as in `raykube up --pod-network`."""
_HELPERS = "run `raykube install-helpers`, or install"
_OPEN_PORTS = "; other users of the host can connect to all ports of pods, even on 127.0.0.1"
_TRACING_COST = (
    "Programs are traced, so work on many small files, processes or connections can take ten times "
    "as long as with user namespaces and subordinate IDs"
)
_EMULATION_COST = (
    "In containers that start as root or have sudo, work on many small files can take ten times as "
    "long, and tools such as `tar` and `sed -i` lose the owners of files. The pod annotation "
    f'{user_emulation.ANNOTATION}: "full" keeps owners, and "false" is fast but has only one user'
)
_TIMEOUT_S = 50.0


@dataclass(frozen=True)
class Capabilities:
    """The result of a probe. Each text field says why a feature is unavailable, or is ""."""

    is_root: bool = False
    """Whether the probing process can configure its network without creating namespaces."""
    namespaces: str = ""
    overlayfs: str = ""
    subordinate_ids: str = ""
    nftables: str = ""
    proxy_mode: str = ""
    ipv6: str = ""
    outbound: str = ""
    translation: str = ""
    proot: str = ""
    logout: str = ""
    apparmor: str = ""
    """How to lift AppArmor's restriction, if the host has it and namespaces are unavailable."""
    has_tun_device: bool = True
    """Selects the remedy for `outbound`: without the device, installing a program cannot help."""


@dataclass(frozen=True)
class Limitation:
    reason: str
    """A name in camel case, as in a condition."""
    message: str
    remedy: str


def probe(directory: str, proxy_mode: str, pod_network: str = "") -> Capabilities:
    """Try out what a cluster in `directory` needs. This call blocks."""
    directory = namespaces.existing_ancestor(directory)
    if is_root := os.geteuid() == 0:
        problems = _try_as_root(directory, proxy_mode)
    else:
        problems = _try_in_namespaces(directory, proxy_mode)
    if not is_root or namespaces.INSIDE in os.environ:
        problems["outbound"] = outbound.why_not()
    if problems.get("namespaces") or pod_network == TRANSLATED:
        from cluster.translation import availability as translation

        problems["translation"] = translation.why_not()
    if problems.get("namespaces"):
        from cluster.engine.bundles import proot

        problems["proot"] = proot.why_not() if proot.is_needed() else ""
        problems["apparmor"] = "" if is_root else apparmor.probe()
    problems["logout"] = logout.probe(has_namespaces=not problems.get("namespaces"))
    is_root = is_root and not problems.get("namespaces")
    return Capabilities(is_root, has_tun_device=outbound.has_device(), **problems)


def _try_in_namespaces(directory: str, proxy_mode: str) -> dict[str, str]:
    trial = python_command(f"{__name__}:_print_trial", directory, proxy_mode)
    cause = ""
    for unshare in namespaces.unshare_commands(directory):
        try:
            done = subprocess.run(
                [*unshare, *trial], capture_output=True, text=True, timeout=_TIMEOUT_S, check=False
            )
        except OSError as error:
            return {"namespaces": f"failed to run unshare: {error.strerror}"}
        except subprocess.TimeoutExpired:
            raise OSError("the host is too busy to test user namespaces: try again") from None
        if done.returncode == 0:
            return dict(json.loads(done.stdout))
        cause = done.stderr.strip().rpartition("\n")[2] or "unshare failed"
    return {"namespaces": cause}


def _print_trial(directory: str, proxy_mode: str) -> None:
    print(json.dumps(_try_as_root(directory, proxy_mode)))


def _try_as_root(directory: str, proxy_mode: str) -> dict[str, str]:
    if cause := availability.why_not():
        return {"namespaces": cause}
    nftables = modes.why_not("nftables") if command.has_nft() else "nft is not installed"
    return {
        "overlayfs": _try_overlayfs(directory),
        "subordinate_ids": "" if _has_several_ids() else "only one user ID is mapped",
        "nftables": nftables,
        "proxy_mode": nftables if proxy_mode == "nftables" else modes.why_not(proxy_mode),
        "ipv6": availability.why_not_ipv6(),
    }


def _has_several_ids() -> bool:
    try:
        return Path("/proc/self/uid_map").read_text("utf-8").split()[2:] != ["1"]
    except FileNotFoundError:  # The kernel has no user namespaces.
        return True


def _try_overlayfs(directory: str) -> str:
    options = "lowerdir=a,upperdir=b,workdir=c"
    if not id_maps.available().is_complete:
        options += ",userxattr"  # The runtime mounts images with this option too.
    # Without its own table, mount would leave /run/mount on the host.
    mount = f"LIBMOUNT_UTAB=utab mount --no-mtab -t overlay -o {options} overlay a && : > a/file"
    try:
        with tempfile.TemporaryDirectory(prefix=".probe-", dir=directory) as scratch:
            script = f'cd "$0" && mkdir a b c && {mount}'
            command.output("unshare", "--mount", "sh", "-c", script, scratch)
    except OSError:
        return f"overlayfs does not work in {directory}"
    return ""


def best_network(host: Capabilities) -> str:
    """Return the most complete kind of pod network that a host supports."""
    if not host.namespaces:
        return OWN
    return HOST if host.translation else TRANSLATED


def why_not(host: Capabilities, pod_network: str) -> str:
    """Return why a host does not support a kind of pod network, or ""."""
    return {OWN: host.namespaces, TRANSLATED: host.translation, HOST: ""}[pod_network]


def report(host: Capabilities, cluster: ClusterSpec) -> list[dict[str, str]]:
    """Return the fields of each `Limitation` of a cluster's pods on a host."""
    if cluster.runtime != "process":
        return [*map(asdict, _network_limitations(host, cluster.pod_network))]
    return [*map(asdict, limitations(host, cluster.pod_network))]


def limitations(host: Capabilities, pod_network: str) -> list[Limitation]:
    """Return what pods lose on a host, the most serious loss first."""
    return [*_container_limitations(host), *_network_limitations(host, pod_network)]


def _container_limitations(host: Capabilities) -> Iterator[Limitation]:
    allow = host.apparmor or "allow user namespaces (in a container: run it privileged)"
    if cause := host.namespaces:
        text = "pods have no isolation: they can access all files and processes of the node's user"
        yield Limitation("NoIsolation", f"{text} ({cause}). {_TRACING_COST}", allow)
    if host.proot:
        yield Limitation("NoImages", f"images cannot run ({host.proot})", f"{_HELPERS} proot")
    if host.overlayfs:
        text = "each container gets a copy of its image, which takes time and disk space"
        local = "set RAYKUBE_HOME to a directory on a local file system, or in a container's volume"
        yield Limitation("CopiedImages", f"{text} ({host.overlayfs})", local)
    if host.subordinate_ids:
        text = "the users of a container are emulated, and are not protected from each other"
        remedy = (
            "ask an administrator to install uidmap and add ranges to /etc/subuid and /etc/subgid, "
            "and keep RAYKUBE_HOME on a local file system"
        )
        message = f"{text} ({host.subordinate_ids}). {_EMULATION_COST}"
        yield Limitation("SingleUserID", message, remedy)
    if host.logout:
        remedy = "run `loginctl enable-linger`, and start with `systemd-run --user --scope COMMAND`"
        yield Limitation("AffectedByLogout", host.logout, remedy)


def _network_limitations(host: Capabilities, pod_network: str) -> Iterator[Limitation]:
    recreate = "create the cluster with `--pod-network own` on hosts that all allow namespaces"
    if pod_network == HOST:
        text = "pods share the host's network: programs must bind to $(POD_IP), ports can conflict"
        text += ", and pods on other hosts are reachable only at a Service's cluster IP"
        text += "" if host.is_root else "; pods reach neither cluster DNS nor the API"
        text += f" ({host.translation})" if host.translation else ""
        text += _OPEN_PORTS
        yield Limitation("HostNetwork", text, recreate)
    elif pod_network == TRANSLATED:
        text = "pod addresses are translated: NetworkPolicies and network faults are unavailable"
        text += _OPEN_PORTS
        yield Limitation("TranslatedNetwork", text, recreate)
    elif host.nftables:
        text = "pods reach no outside networks, and NetworkPolicies are not enforced"
        text += ", nor are Ray's ports closed" if host.is_root else ""
        yield Limitation("NoNftables", f"{text} ({host.nftables})", f"{_HELPERS} nftables")
    elif host.proxy_mode:
        text = f"Services are served in userspace, without NetworkPolicies ({host.proxy_mode})"
        yield Limitation("UserspaceProxy", text, "restart the cluster with `--proxy-mode nftables`")
    if pod_network == OWN and host.outbound and not host.nftables:
        text = f"only TCP traffic and DNS queries of pods can leave the cluster ({host.outbound})"
        if host.has_tun_device:
            remedy = f"{_HELPERS} slirp4netns"
        else:
            remedy = "allow this user to open that file"
        yield Limitation("OutboundTCPOnly", text, remedy)

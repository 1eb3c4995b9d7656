"""`raykube unit`: prints a systemd unit that starts a cluster at boot."""

from __future__ import annotations

import os
import sys

import click

from cluster.lifecycle.directory import clusters

_UNIT = """\
# As {who}: raykube unit --name {name} > {folder}/{unit}
# then: {systemctl} enable {unit}{linger}
[Unit]
Description=raykube cluster {name}
After=network-online.target
Wants=network-online.target

[Service]
Type=oneshot
RemainAfterExit=yes
Delegate=yes
LimitNOFILE=1048576
Environment="RAYKUBE_HOME={home}" "PATH={path}"
ExecStart="{python}" -P -m cluster.cli start --name {name} --wait 0
ExecStop="{python}" -P -m cluster.cli stop --name {name}
TimeoutStartSec=infinity
TimeoutStopSec=300

[Install]
WantedBy={target}
"""
_ROOT = {
    "who": "root",
    "folder": "/etc/systemd/system",
    "systemctl": "systemctl",
    "linger": "",
    "target": "multi-user.target",
}
_USER = {
    "who": "the cluster's owner",
    "folder": "~/.config/systemd/user",
    "systemctl": "systemctl --user",
    "linger": " && loginctl enable-linger",
    "target": "default.target",
}


def run(name: str) -> None:
    """Print the unit. Raises CommandError if there is no such cluster."""
    clusters.directory_here(name)
    words = _ROOT if os.geteuid() == 0 else _USER
    values = {
        "name": name,
        "unit": f"raykube-{name}.service",
        "home": _escaped(str(clusters.home().absolute())),
        "path": _escaped(os.environ.get("PATH", os.defpath)),
        "python": _escaped(sys.executable),
    }
    click.echo(_UNIT.format(**values, **words), nl=False)


def _escaped(text: str) -> str:
    """Escape text for a quoted string in a systemd unit."""
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")

"""The sections of `raykube --help`, former names, and hints for other tools' commands."""

from __future__ import annotations

import copy

import click

POINTERS = {
    "addons": "Ingress and metrics are built in; for a registry see `raykube up --local-registry`",
    "build": "see `raykube images build` and `raykube images load`; nodes need no image",
    "cluster": "see `raykube up`, `raykube stop`, `raykube down` and `raykube list`",
    "ip": "see `kubectl get nodes -o wide`, or publish a port: `raykube up -p 8080:80`",
    "mount": "see `raykube up --mount HOST_PATH:NODE_PATH`",
    "node": "see `raykube nodes add` and `raykube nodes remove`",
    "pause": "see `raykube stop` and `raykube start`",
    "profile": "see `raykube list`, and the option --name",
    "registry": "see `raykube up --local-registry 5001`",
    "service": "NodePorts are open on localhost: see `kubectl get services`",
    "ssh": "nodes are processes of their host; see `raykube logs node-0` and `kubectl debug`",
    "tunnel": "LoadBalancer Services need no tunnel: see `kubectl get services`",
}
"""Hints for the commands of kind, k3d and minikube."""
SECTIONS = {
    "Clusters": ("up", "stop", "start", "down", "list", "nodes", "images", "volumes"),
    "Applications": ("demo", "examples", "kubectl", "helm"),
    "Inspection": ("status", "dashboard", "logs", "debug-logs", "doctor", "kubeconfig", "export"),
    "Experiments and tests": ("chaos", "stress", "test", "envtest", "kill", "hosts"),
    "Maintenance": ("upgrade", "backups", "store", "certificates", "replace-host"),
    "Setup": ("docs", "install-helpers", "install-extras", "unit", "completion", "version"),
}
UP_SECTIONS = {
    "Common options": "name nodes members config publish mount local-registry kubeconfig wait "
    "retain quiet help",
    "Ray cluster": "ray-address max-nodes share-resources allow-ray-access host-grace-period "
    "control-plane-selector ray-autoscaling min-hosts resume",
    "Nodes": "node-label node-taint kubelet-config simulated-nodes fleets",
    "Containers and images": "runtime runtime-endpoint oci-runtime registries host-files",
    "Networking": "ingress pod-network node-network cluster-cidr service-cluster-ip-range "
    "cluster-domain overlay-port "
    "proxy-mode ipvs-scheduler load-balancer-pool cloud-provider cloud-config",
    "Control plane": "api-servers api-port tls-san feature-gates runtime-config audit-policy "
    "controllers controller-group scheduler-config metrics chaos set",
    "Store and backups": "restore backup-every backup-keep backup-dir etcd aux-store",
}
"""The options of `raykube up`, in the order of its help."""
_FORMER_COMMANDS = {
    "clusters": "list",
    "image": "images",
    "replace-machine": "replace-host",
    "chaos report": "list-runs",
    "store members": "list-members",
}


class RootGroup(click.Group):
    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] in POINTERS and args[0] not in self.commands and not ctx.resilient_parsing:
            ctx.fail(f"No such command {args[0]!r}: {POINTERS[args[0]]}")
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(len(name) for names in SECTIONS.values() for name in names)
        for title, names in SECTIONS.items():
            with formatter.section(title):
                limit = formatter.width - width - 4
                rows = [(n.ljust(width), self.commands[n].get_short_help_str(limit)) for n in names]
                formatter.write_dl(rows)


class UpCommand(click.Command):
    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        options = {flag: option for option in self.get_params(ctx) for flag in option.opts}
        for title, names in UP_SECTIONS.items():
            rows = (options[f"--{name}"].get_help_record(ctx) for name in names.split())
            with formatter.section(title):
                formatter.write_dl([row for row in rows if row])


def add_former_names(root: click.Group) -> None:
    """Add a hidden alias for each command that was renamed."""
    for path, name in _FORMER_COMMANDS.items():
        parent, _, former = path.rpartition(" ")
        group = root.commands[parent] if parent else root
        assert isinstance(group, click.Group)
        alias = copy.copy(group.commands[name])
        alias.hidden = True
        group.add_command(alias, former)


class RenamedOption(click.Option):
    """An option whose second name is a former one, which the help omits."""

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        current = copy.copy(self)
        current.opts = self.opts[:1]
        return click.Option.get_help_record(current, ctx)

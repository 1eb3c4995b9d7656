"""Warnings about containers: duplicate variables and ports, and fractional bytes."""

from __future__ import annotations

from cluster.machinery.validators.field import containers_of, shown
from cluster.machinery.warnings.found import Object, WarningList


def validate(spec: Object, path: str, found: WarningList) -> None:
    """Add the warnings for all containers of a pod spec."""
    ports: list[tuple[str, Object]] = []
    for own, container in containers_of(spec, path):
        resources = container.get("resources") or {}
        for name in ("memory", "ephemeral-storage"):
            for part in ("limits", "requests"):
                found.fraction(resources.get(part), name, f"{own}.resources.{part}")
        _hidden(container.get("env") or [], f"{own}.env", found)
        ports += [(f"{own}.ports[{at}]", p) for at, p in enumerate(container.get("ports") or ())]
    _ports(ports, found)


def _hidden(variables: list[Object], path: str, found: WarningList) -> None:
    """Warn about a duplicate variable, unless its value refers to the earlier one."""
    seen: set[str] = set()
    for at, variable in enumerate(variables):
        name, value = variable["name"], variable.get("value") or ""
        reference = f"$({name})"
        if name in seen and (value == reference or reference not in value):
            text = (
                f"hides previous definition of {shown(name)}, which may be dropped when using apply"
            )
            found.add(f"{path}[{at}]", text)
        seen.add(name)


def _ports(ports: list[tuple[str, Object]], found: WarningList) -> None:
    taken: dict[tuple[int, str], list[tuple[str, Object]]] = {}
    names: dict[str, str] = {}
    for path, port in ports:
        if port.get("hostIP") and not port.get("hostPort"):
            found.add(path, f"hostIP set without hostPort: {_as_go(port)}")
        others = taken.setdefault((port["containerPort"], port.get("protocol") or "TCP"), [])
        for other, its in others:
            clash = _clash(port, its)
            if clash:
                found.add(path, f"{clash} port definition with {other}")
        others.append((path, port))
    for path, port in ports:
        name = port.get("name")
        if name and names.setdefault(name, path) != path:
            text = f'duplicate port name "{name}" with {names[name]}, services and probes that '
            found.add(path, f"{text}select ports by name will use {names[name]}")


def _as_go(port: Object) -> str:
    """Format a port as Go prints the struct."""
    numbers = f"HostPort:0 ContainerPort:{port['containerPort']}"
    protocol, ip = port.get("protocol") or "", port["hostIP"]
    return f"{{Name:{port.get('name') or ''} {numbers} Protocol:{protocol} HostIP:{ip}}}"


def _clash(port: Object, other: Object) -> str:
    """Classify the conflict between two definitions of one port."""
    (ip, number), (its_ip, its_number) = (
        (p.get("hostIP") or "", p.get("hostPort") or 0) for p in (port, other)
    )
    if (ip, number) == (its_ip, its_number):
        return "duplicate"
    if not number or not its_number:
        return "overlapping"
    return "dangerously ambiguous" if number == its_number and not (ip and its_ip) else ""

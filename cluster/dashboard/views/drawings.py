"""Draws the links between components and the heat map of nodes, as SVG. This module does no I/O."""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from cluster.dashboard.views.markup import address
from cluster.lab.results.markup import Html, join, tag

Components = Mapping[str, Mapping[str, Any]]
Link = frozenset[str]
CLIENTS_MAX = 12
_WIDTH, _ROW, _BOX_HEIGHT = 470, 30, 22
_COLUMNS = {"client": (2, 150), "api-server": (200, 92), "store": (340, 82)}
"""The left edge and the width of the boxes."""
_CLIENTS = ("controller-manager", "scheduler", "node", "fleet")


def impaired_links(components: Components, peers: Mapping[str, str]) -> dict[Link, str]:
    """Return "cut" or "slow" for each pair of components whose link is affected by a fault."""
    owners: dict[str, set[str]] = defaultdict(set)
    for name, entry in components.items():
        for each in (*entry.get("addresses", ()), peers.get(name, "")):
            owners[each].add(name)
    # A shared address does not identify a component. Every node serves the cluster DNS address.
    owner = {address: names.pop() for address, names in owners.items() if len(names) == 1}
    found: dict[Link, str] = {}
    for name, entry in components.items():
        for fault in entry.get("facts", {}).get("faults", ()):
            for other in {owner[each] for each in fault.get("to", ()) if each in owner} - {name}:
                if _communicate(entry["kind"], components[other]["kind"]):
                    pair = frozenset((name, other))
                    found[pair] = "cut" if fault["cut"] else found.get(pair, "slow")
    return found


def _communicate(one: str, other: str) -> bool:
    """Return whether components of these two kinds communicate.

    Store members connect to each other. All other links have an API server at one end.
    """
    kinds = {one, other}
    return kinds == {"store"} or (len(kinds) == 2 and "api-server" in kinds)


def topology(components: Components, impaired: Mapping[Link, str], leaders: set[str]) -> Html:
    """Draw clients, API servers and store members in three columns, with their links."""
    troubled = {name for pair in impaired for name in pair}
    clients = [name for name, entry in components.items() if entry["kind"] in _CLIENTS]
    clients.sort(key=lambda name: (components[name]["ready"] and name not in troubled, name))
    columns = {
        kind: sorted(name for name, entry in components.items() if entry["kind"] == kind)
        for kind in ("api-server", "store")
    } | {"client": sorted(clients[:CLIENTS_MAX])}
    height = _ROW * max(5, *map(len, columns.values()))
    boxes = {
        name: (*_COLUMNS[kind], height * (index + 0.5) / len(names))
        for kind, names in columns.items()
        for index, name in enumerate(names)
    }
    lines = [
        _line(boxes[one], boxes[other], impaired.get(frozenset((one, other)), "up"), one, other)
        for one, other in _pairs(columns)
    ]
    shapes = (_box(n, box, components[n]["ready"], n in leaders) for n, box in boxes.items())
    box = f"0 0 {_WIDTH} {height}"
    return tag("svg.topology", lines, shapes, viewBox=box, role="group", aria_label="Links")


def _pairs(columns: Mapping[str, Sequence[str]]) -> Iterator[tuple[str, str]]:
    yield from itertools.product(columns["client"], columns["api-server"])
    yield from itertools.product(columns["api-server"], columns["store"])
    yield from itertools.combinations(columns["store"], 2)


Box = tuple[int, int, float]


def _line(one: Box, other: Box, state: str, *names: str) -> Html:
    x, y, end_y = one[0] + one[1], one[2], other[2]
    if one[0] == other[0]:
        bulge = x + 22 + abs(end_y - y) / 4
        shape = f"M{x} {y:.0f}C{bulge:.0f} {y:.0f} {bulge:.0f} {end_y:.0f} {x} {end_y:.0f}"
    else:
        shape = f"M{x} {y:.0f}L{other[0]} {end_y:.0f}"
    return tag(f"path.link.{state}", tag("title", f"{' and '.join(names)}: {state}"), d=shape)


def _box(name: str, box: Box, ready: bool, leads: bool) -> Html:
    x, width, y = box
    shape = tag("rect", x=x, y=f"{y - _BOX_HEIGHT / 2:.0f}", width=width, height=_BOX_HEIGHT, rx=5)
    text = tag("text", "★ " * leads, name, x=x + width // 2, y=f"{y + 4:.0f}")
    classes = "a.component" + ("" if ready else ".down")
    return tag(classes, shape, text, href=address("component", name=name), tabindex=-1)


HEAT = (
    ("h0", "no requests"), ("h1", "up to 25 %"), ("h2", "50 %"), ("h3", "75 %"), ("h4", "100 %"),
    ("unhealthy", "has unhealthy pods"), ("lost", "not ready"),
)  # fmt: skip


def heat(share: float, *, ready: bool, unhealthy: bool) -> str:
    if not ready:
        return "lost"
    return "unhealthy" if unhealthy else f"h{min(4, math.ceil(4 * share))}"


def heat_map(cells: Sequence[str]) -> Html:
    """Draw one square per node.

    Squares of the same colour share one SVG path to keep the page small.
    """
    columns = max(24, math.ceil(math.sqrt(3 * len(cells))))
    runs: dict[str, list[str]] = defaultdict(list)
    for row in range(rows := math.ceil(len(cells) / columns)):
        x = 0
        for colour, same in itertools.groupby(cells[row * columns : (row + 1) * columns]):
            runs[colour].append(f"M{x} {row + 0.5}h{(count := len([*same]))}")
            x += count
    paths = (tag(f"path.{colour}", d="".join(runs[colour])) for colour, _ in HEAT)
    legend = tag("p.legend", (tag("span", tag(f"i.{colour}"), text) for colour, text in HEAT))
    drawing = tag(
        "svg.heat", paths, viewBox=f"0 0 {columns} {rows}", data_columns=columns, role="img",
        aria_label=f"Heat map of {len(cells):,} nodes; the table below lists the fullest",
    )  # fmt: skip
    return join(drawing, legend)

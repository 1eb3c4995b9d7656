"""Finds short cycles in a directed graph whose nodes are numbered from 0."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence

Graph = Sequence[Sequence[int]]
"""The successors of each node. No node is its own successor."""
_VISITS_MAX = 200_000
"""Bounds the effort to shorten a component's cycle. A cycle is found in any case."""


def short_cycles(graph: Graph) -> Iterator[list[int]]:
    """Yield one cycle of each strongly connected component."""
    for component in _components(graph):
        starts = sorted(component)[: max(1, _VISITS_MAX // len(component))]
        yield min((_shortest_cycle(graph, component, start) for start in starts), key=len)


def _components(graph: Graph) -> Iterator[set[int]]:
    """Yield the strongly connected components of several nodes, by Tarjan's algorithm."""
    finished = len(graph) + 1
    low = [0] * len(graph)
    for root in range(len(graph)):
        if low[root]:
            continue
        stack, path, low[root] = [root], [(root, 1, iter(graph[root]))], 1
        while path:
            node, height, successors = path[-1]
            for successor in successors:
                if not low[successor]:
                    stack.append(successor)
                    low[successor] = len(stack)
                    path.append((successor, len(stack), iter(graph[successor])))
                    break
            else:
                path.pop()
                low[node] = min([height, *(low[each] for each in graph[node])])
                if low[node] == height:
                    component = set(stack[height - 1 :])
                    del stack[height - 1 :]
                    for member in component:
                        low[member] = finished
                    if len(component) > 1:
                        yield component


def _shortest_cycle(graph: Graph, component: set[int], start: int) -> list[int]:
    parents: dict[int, int] = {}
    queue = deque([start])
    while start not in parents:
        node = queue.popleft()
        for successor in graph[node]:
            if successor in component and successor not in parents:
                parents[successor] = node
                queue.append(successor)
    cycle = [parents[start]]
    while cycle[-1] != start:
        cycle.append(parents[cycle[-1]])
    return cycle[::-1]

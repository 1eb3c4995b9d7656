"""Groups the requests of real clients, and lists the common groups that no benchmark covers.

usage: scripts/bench recorded [--share 1.0] LOG... [--benchmarks LOG...]

An API server writes such a log if RAYKUBE_REQUEST_LOG is an absolute path, also under envtest.
--benchmarks are logs of `scripts/bench api` or `requests`. A group is common if it has --share
percent of some client's requests. The exit code is 1 if the benchmarks lack a common group.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

REQUESTS_MIN = 5
SIZES = ((65_536, "over 64 kB"), (4096, "4 to 64 kB"), (0, "up to 4 kB"), (-1, ""))


class Group(NamedTuple):
    verb: str
    body: str
    response: str
    selector: str
    size: str


def _encoding(media_type: str) -> str:
    name = re.split("[/.]", media_type.partition(";")[0].strip())[-1]
    return "json" if name in ("", "*") else name


def group_of(request: dict[str, Any]) -> Group:
    if request["verb"] == "nonresource":
        return Group("nonresource", "", "", "", "")
    body = _encoding(request["content-type"]) if request["bytes"] else ""
    accept = request["accept"].partition(",")[0]
    return Group(
        request["verb"],
        body + " as JSON" * ("yaml" in body and request["json"]),
        " ".join([_encoding(accept), *re.findall(r"\bas=(\w+)", accept)]),
        " ".join(name for name in request["parameters"] if name.endswith("Selector")),
        next(name for above, name in SIZES if request["bytes"] > above),
    )


def read(logs: Sequence[Path]) -> Iterator[dict[str, Any]]:
    for log in logs:
        with log.open("rb") as lines:
            yield from map(json.loads, lines)


def main() -> int:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("logs", nargs="+", type=Path)
    parser.add_argument("--benchmarks", nargs="+", type=Path, default=[])
    parser.add_argument("--share", type=float, default=1.0)
    options = parser.parse_args()
    # The measured requests have no user agent, unlike those of the setup and the controllers.
    measured = {group_of(each) for each in read(options.benchmarks) if not each["user-agent"]}
    clients, resources, totals = defaultdict(Counter), defaultdict(Counter), Counter()
    for request in read(options.logs):
        group, client = group_of(request), request["user-agent"].partition("/")[0]
        clients[group][client] += 1
        resources[group][request["resource"]] += 1
        totals[client] += 1
    is_missing = False
    for group, counts in sorted(clients.items(), key=lambda item: -item[1].total()):
        percents = {name: round(100 * n / totals[name], 1) for name, n in counts.most_common()}
        if counts.total() >= REQUESTS_MIN and max(percents.values()) >= options.share:
            is_covered = group in measured if options.benchmarks else None
            is_missing |= is_covered is False
            print(json.dumps({
                "group": ", ".join(filter(None, group)), "requests": counts.total(),
                "benchmarked": is_covered, "percent_of_client": percents,
                "resources": [name for name, _ in resources[group].most_common(3)],
            }))  # fmt: skip
    return int(is_missing)


if __name__ == "__main__":
    sys.exit(main())

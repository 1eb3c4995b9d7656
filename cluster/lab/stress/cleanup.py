"""Removes the objects of a run, and of earlier runs that were killed."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import time
import uuid
from collections.abc import Iterator, Sequence
from pathlib import Path

from cluster.client import Client, ClientError
from cluster.client.paths import resource_of
from cluster.controllers import discovery
from cluster.lab.stress.session import RUN_LABEL
from cluster.machinery import meta
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

PATIENCE_S, POLL_S = 120.0, 0.25
DELETES_AT_ONCE = 16


class Journal:
    """A file that lists the IDs of the runs whose objects may still exist."""

    def __init__(self, path: Path) -> None:
        self._path = path

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Hold an exclusive lock on the file of stress test run IDs.

        Raises BlockingIOError if another stress test holds the lock.
        """
        with self._path.open("ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield

    def run_ids(self) -> list[str]:
        return self._path.read_text(encoding="utf-8").split()

    def begin(self) -> str:
        """Record a new run before it creates anything, and return its id."""
        run_id = str(uuid.uuid4())
        with self._path.open("a", encoding="utf-8") as file:
            file.write(f"\n{run_id}\n")
        return run_id

    async def remove_objects(self, client: Client) -> list[str]:
        """Delete the objects of all recorded runs, and return a message for each failure."""
        if not (run_ids := self.run_ids()):
            return []
        problems = await remove(client, f"{RUN_LABEL} in ({','.join(run_ids)})")
        if not problems:
            self._path.write_bytes(b"")
        return problems


async def remove(client: Client, selector: str) -> list[str]:
    """Delete the selected cluster-scoped objects, and wait until they are gone.

    Returns a message for each failure. Namespaces are deleted first, because removing their
    contents requires the nodes and the CustomResourceDefinitions to still exist.
    """
    problems = await _remove_all(client, selector, [resource_of("namespaces")])
    try:
        served = (await discovery.served(client)).preferred
    except (ApiError, ClientError) as error:
        return [*problems, f"failed to look for the run's cluster-scoped objects: {error}"]
    kinds = [r for r in served if not r.namespaced and {"list", "delete"} <= {*r.verbs}]
    others = [kind for kind in kinds if kind.group_resource != "namespaces"]
    return problems + await _remove_all(client, selector, others)


async def _remove_all(client: Client, selector: str, kinds: Sequence[Resource]) -> list[str]:
    """Delete the selected objects of these kinds, giving up after PATIENCE_S without progress."""
    fewest, fewest_pods, progress_s = float("inf"), float("inf"), time.monotonic()
    while True:
        left, problems = {}, []
        for kind in kinds:
            try:
                if names := await _delete(client, kind, selector):
                    left[kind] = len(names)
                    problems.append(f"{kind.kind} {names[0]} ({len(names)} in all) is not gone yet")
            except (ApiError, ClientError) as error:
                left[kind] = 1
                problems.append(f"failed to delete the run's {kind.group_resource}: {error}")
        if sum(left.values()) < fewest:
            fewest, progress_s = sum(left.values()), time.monotonic()
        if left and time.monotonic() - progress_s > PATIENCE_S:
            # One namespace with thousands of pods can take longer than that to empty.
            with contextlib.suppress(ApiError, ClientError):
                pods = await client.list("pods", label_selector=selector, metadata_only=True)
                if 0 < len(pods["items"]) < fewest_pods:
                    fewest_pods, progress_s = len(pods["items"]), time.monotonic()
        if not left or time.monotonic() - progress_s > PATIENCE_S:
            return [f"{problem}; the next run tries again" for problem in problems]
        kinds = [*left]
        await asyncio.sleep(POLL_S)


async def _delete(client: Client, kind: Resource, selector: str) -> list[str]:
    """Request the deletion of the selected objects, and return their names."""
    try:
        items = (await client.list(kind, label_selector=selector, metadata_only=True))["items"]
    except ApiError as error:
        # The kind's definition may have been one of the run's objects. A user with limited
        # permissions cannot list most kinds, and a run fails unless it can list its own.
        if error.code not in (403, 404) or kind.group_resource == "namespaces":
            raise
        return []
    waiting = (item for item in items if "deletionTimestamp" not in item["metadata"])

    async def delete() -> None:
        for item in waiting:
            try:
                await client.delete(kind, meta.name(item), uid=item["metadata"]["uid"])
            except ApiError as error:
                if error.code not in (404, 409):
                    raise

    workers = (delete() for _ in range(DELETES_AT_ONCE))
    for result in await asyncio.gather(*workers, return_exceptions=True):
        if result is not None:
            raise result
    return [*map(meta.name, items)]

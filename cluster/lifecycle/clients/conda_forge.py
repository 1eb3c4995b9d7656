"""Unpacks conda packages.

This module runs in a child process, which keeps py-rattler's threads out of the user's program, and
can be killed after a timeout.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Coroutine, Sequence
from pathlib import Path

import rattler
from rattler import package_streaming

from cluster.lifecycle.clients import downloads


def main(channel: str, directory: str, *specs: str) -> None:
    """Unpack the newest package of the first spec that has a match into `directory`/package."""
    _run_and_exit(_unpack(channel, Path(directory), specs))


def install(channel: str, cache: str, prefix: str, package: str) -> None:
    """Unpack a package and its dependencies into `prefix`, without running their scripts."""
    _run_and_exit(_install(channel, Path(cache), prefix, package))


def _run_and_exit(work: Coroutine[None, None, None]) -> None:
    try:
        asyncio.run(work)
    except Exception as error:  # py-rattler's errors have no common base class.
        print(" ".join(str(error).split()), file=sys.stderr, flush=True)
        os._exit(1)
    os._exit(0)  # py-rattler's threads must not call into an interpreter that is shutting down.


async def _unpack(channel: str, directory: Path, specs: Sequence[str]) -> None:
    client = rattler.Client(timeout=int(downloads.TIMEOUT_S))
    gateway = rattler.Gateway(cache_dir=directory / "index", client=client)
    record = await _choose(gateway, channel, specs)
    if not record.sha256:
        raise OSError(f"the channel has no SHA-256 checksum for {record.file_name}")
    buffer = downloads.BoundedBuffer()
    await package_streaming.download_to_writer(client, record.url, buffer)
    downloads.verify(record.file_name, buffer.content, record.sha256.hex())
    archive = directory / Path(record.file_name).name
    archive.write_bytes(buffer.content)
    package_streaming.extract(archive, directory / "package")


async def _install(channel: str, cache: Path, prefix: str, package: str) -> None:
    client = rattler.Client(timeout=int(downloads.TIMEOUT_S))
    gateway = rattler.Gateway(cache_dir=cache / "index", client=client)
    host = rattler.VirtualPackage.detect()
    records = await rattler.solve([channel], [package], gateway=gateway, virtual_packages=host)
    await rattler.install(
        records, prefix, cache, execute_link_scripts=False, show_progress=False, client=client
    )


async def _choose(
    gateway: rattler.Gateway, channel: str, specs: Sequence[str]
) -> rattler.RepoDataRecord:
    platform = rattler.Subdir.current()
    for spec in specs:
        results = await gateway.query([channel], [platform], [spec], recursive=False)
        if records := [record for result in results for record in result]:
            return max(records, key=lambda record: (record.version, record.build_number))
    raise OSError(f"the channel has no {specs[-1]} for {platform}")

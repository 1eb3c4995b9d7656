"""Selects the backups that can be deleted, because later ones are at least as good."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import closing
from itertools import pairwise
from typing import NamedTuple

from actors.seams import Disk
from raftstore.backup.file import Backup
from raftstore.backup.records import InvalidBackup

_logger = logging.getLogger(__name__)


class _Summary(NamedTuple):
    path: str
    store_id: str
    has_quorum: bool
    revision: int

    def supersedes(self, older: _Summary) -> bool:
        return (
            self.store_id == older.store_id
            and self.revision >= older.revision
            and (self.has_quorum or not older.has_quorum)
        )


def expired(disk: Disk, paths: Sequence[str], keep: int) -> list[str]:
    """Return the backups that `keep` later backups supersede, including the newest.

    `paths` is sorted from oldest to newest, and the caller has verified the newest backup.
    """
    summaries = [_summarize(disk, path) for path in paths]
    if not summaries or summaries[-1] is None:
        return []
    return _superseded([each for each in summaries if each is not None], keep)


def _superseded(backups: Sequence[_Summary], keep: int) -> list[str]:
    newest = backups[-1]
    # After a rollback, the store reaches the old revisions again with other writes. The second
    # backup of such a pair is the evidence that protects the first.
    confirmed = [each for each in backups if each.has_quorum and each.store_id == newest.store_id]
    rollbacks = [(old, new) for old, new in pairwise(confirmed) if new.revision < old.revision]
    protected = {backup for pair in rollbacks for backup in pair}
    return [
        backup.path
        for index, backup in enumerate(backups)
        if backup not in protected
        and newest.supersedes(backup)
        and sum(later.supersedes(backup) for later in backups[index + 1 :]) >= keep
    ]


def _summarize(disk: Disk, path: str) -> _Summary | None:
    try:
        with closing(disk.open(path)) as file:
            backup = Backup(file, checked=False)
            return _Summary(path, *backup.origin, backup.revision) if backup.origin else None
    except (InvalidBackup, OSError) as error:
        _logger.warning("keeping the unreadable backup %s: %s", path, error)
        return None

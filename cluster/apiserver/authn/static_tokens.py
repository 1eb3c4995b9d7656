"""Static tokens from a CSV file with the columns token, user, uid and optionally groups."""

from __future__ import annotations

import csv
import hmac
import io
from pathlib import Path

from cluster.apiserver.authn.user import TokenIdentity, User
from cluster.machinery import config_files


class StaticTokens:
    """Authenticates tokens from a CSV file. As in Kubernetes, the file is read once at startup."""

    def __init__(self, path: str) -> None:
        """Load the token file. Raises ValueError if a line is malformed."""
        self._users: dict[bytes, User] = {}
        lines = io.StringIO(config_files.text(Path(path).read_bytes(), path), newline="")
        for number, row in enumerate(csv.reader(lines, skipinitialspace=True), 1):
            if row and not row[0].startswith("#"):
                self._users[row[0].encode()] = _user(row, f"{path}:{number}")

    async def check(self, token: str, audiences: tuple[str, ...]) -> TokenIdentity | None:
        given, found = token.encode(), None
        # Compare with all of them, so that timing reveals nothing.
        for known, user in self._users.items():
            if hmac.compare_digest(known, given):
                found = user
        return None if found is None else TokenIdentity(found)


def _user(row: list[str], where: str) -> User:
    if len(row) < 3 or not all(row[:2]):
        raise ValueError(f"{where}: a line must have a token, a user name and a uid")
    groups = [group.strip() for group in row[3].split(",")] if len(row) > 3 else []
    return User(row[1], tuple(g for g in groups if g), row[2])

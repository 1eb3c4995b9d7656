"""Reloads an EncryptionConfiguration when its file changes. An invalid file is ignored.

To rotate keys, first add the new key in second position on every server. Then move it to the first
position on every server, rewrite all objects, and remove the old key.
"""

from __future__ import annotations

from actors.followed_file import FollowedFile
from actors.seams import Seams
from cluster.storage.encryption import config
from cluster.storage.encryption.store import EncryptedStore

GRACE_S = 10.0
"""How long reads in progress can still use the plugins of the previous configuration."""


def following(
    store: EncryptedStore, path: str, seams: Seams, interval_s: float, *others: EncryptedStore
) -> FollowedFile:
    """Return a file watcher that reloads the encryption rules of the given stores."""

    async def use(text: bytes) -> None:
        rules = config.parse(text, path, seams)
        await rules.start()
        before, store.rules = store.rules, rules
        for other in others:
            other.rules = rules
        if before.remote:
            try:
                await seams.clock.sleep(GRACE_S)
            finally:
                await before.stop()

    return FollowedFile(path, seams.clock, use, interval_s, "encryption")

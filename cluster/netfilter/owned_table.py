"""An nftables table that the kernel deletes when this process exits, even by SIGKILL.

A table with the flag `owner` lives as long as the `nft` process that created it, and that process
exits when its standard input closes.
"""

from __future__ import annotations

import contextlib
import os
import select
import subprocess

_TIMEOUT_S = 10.0
_DONE = b"datatype "
"""The start of the output of `describe`, which marks the end of a command."""


def creation(name: str, content: str) -> str:
    """Return the command that creates a table for both IP families. `content` is one line."""
    return f"add table inet {name} {{ flags owner; {content} }}"


class OwnedTable:
    """An nftables table that is tied to this process, in the creating thread's network
    namespace.

    All methods block and can raise OSError.
    """

    def __init__(self, name: str, content: str) -> None:
        self.name = name
        self._process = subprocess.Popen(
            ("nft", "--interactive"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            bufsize=0,
            # Without a home directory, nft writes no history file.
            env={"PATH": os.environ.get("PATH", ""), "HOME": os.devnull},
        )
        try:
            self.run(creation(name, content))
        except OSError:
            self.close()
            raise

    def run(self, command: str) -> None:
        stdin, stdout, output = self._process.stdin, self._process.stdout, b""
        assert stdin is not None
        assert stdout is not None
        stdin.write(f"{command}\ndescribe mark\n".encode())
        readable = select.poll()
        readable.register(stdout, select.POLLIN)
        while _DONE not in output:
            if not (readable.poll(_TIMEOUT_S * 1000) and (more := stdout.read(4096))):
                raise OSError(f"nft did not respond: {output.decode(errors='replace')}")
            output += more
        if b"Error" in output:
            raise OSError(f"nft: {output.partition(_DONE)[0].decode(errors='replace').strip()}")

    def close(self) -> None:
        """Delete the table."""
        self._process.kill()
        with contextlib.suppress(OSError):
            self._process.communicate()

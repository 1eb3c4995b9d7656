"""Finds and executes a container's program."""

import os
import stat

NOT_FOUND = "executable file not found"
CANNOT_START = 126
"""The exit code of a command that could not be executed, as in a shell."""


def run(args: list[str], env: dict[str, str]) -> None:
    """Replace this process with the program. Raises OSError."""
    path = _find_executable(args[0], env.get("PATH", ""))
    try:
        os.execve(path, args, env)
    except OSError as error:
        raise OSError(f"exec {path}: {os.strerror(error.errno or 0).lower()}") from None


def _find_executable(name: str, search_path: str) -> str:
    """Find an executable in the search path as runc does, with the same error messages."""
    if "/" in name:
        if problem := _why_not_executable(name):
            raise OSError(f'exec: "{name}": {problem}')
        return name
    for directory in search_path.split(":"):
        if not _why_not_executable(path := os.path.join(directory or ".", name)):
            return path
    raise OSError(f'exec: "{name}": {NOT_FOUND} in $PATH')


def _why_not_executable(path: str) -> str:
    try:
        mode = os.stat(path).st_mode
    except OSError as error:
        return f"stat {path}: {os.strerror(error.errno or 0).lower()}"
    return "" if stat.S_ISREG(mode) and mode & 0o111 else "permission denied"

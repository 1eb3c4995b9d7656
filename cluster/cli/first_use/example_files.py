"""Finds the installed examples and manual, for `raykube examples` and `raykube docs`."""

from __future__ import annotations

from importlib import metadata
from pathlib import Path

import click

from actors.hosts import package
from cluster.cli.errors import USAGE, CommandError

GUESTBOOK = "guestbook/guestbook.yaml"


def directory() -> Path:
    """Return the examples of the clone, or those of the wheel. Raises CommandError."""
    candidates = [package.ROOT / "examples" / GUESTBOOK]
    for distribution in metadata.distributions(name="raykube"):
        files = distribution.files or ()
        candidates += [Path(file.locate()) for file in files if file.match(GUESTBOOK)]
    for manifest in candidates:
        if manifest.is_file():
            return manifest.parents[1].resolve()
    raise CommandError("this copy of raykube has no examples", hint="install raykube again")


def copy_to(destination: Path) -> None:
    root = directory()
    copied = 0
    for source in sorted(root.glob("*/*")):
        if not source.is_file():
            continue
        target = destination / source.relative_to(root)
        target.parent.mkdir(parents=True, exist_ok=True)
        content = source.read_bytes()
        try:
            with target.open("xb") as file:
                file.write(content)
            copied += 1
        except FileExistsError:
            if not target.is_file() or target.read_bytes() != content:
                click.echo(f"Kept your {target}, which differs from the example", err=True)
    noun = "file" if copied == 1 else "files"
    click.echo(f"Copied {copied} {noun} to {destination}")


def print_page(name: str | None) -> None:
    """Print the page that a name or a link's path selects. Raises CommandError."""
    pages = {page.stem: page for page in sorted(directory().parent.glob("docs/**/*.md"))}
    if name is None:
        for stem, page in pages.items():
            title = page.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
            click.echo(f"{stem:22}{title}")
    elif (stem := Path(name.partition("#")[0]).stem) in pages:
        click.echo_via_pager(pages[stem].read_text(encoding="utf-8"))
    else:
        hint = "`raykube docs` lists the pages"
        raise CommandError(f"the manual has no page {name!r}", hint=hint, code=USAGE)

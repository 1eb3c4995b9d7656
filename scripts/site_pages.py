"""MkDocs hooks that add the navigation, the Python reference and the files outside `docs`."""

import os
import re
from pathlib import Path

from mkdocs.structure.files import File, InclusionLevel

ROOT = Path(__file__).parents[1]
DOCS = ROOT / "docs"
LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+")
MODULES = re.findall(r"(?m)^## (\S+)", (DOCS / "reference/api-reference.md").read_text("utf-8"))
OUTSIDE = [
    *ROOT.glob("*.md"),
    *ROOT.glob("tests/**/*.md"),
    *filter(Path.is_file, ROOT.glob("examples/*/*")),
]


def address(file):
    """Return the path that a file of the repository has in the site."""
    file = Path(os.path.normpath(file))
    if file.is_relative_to(DOCS):
        return str(file.relative_to(DOCS))
    return f"project/{file.relative_to(ROOT)}".removesuffix(".md") + ".md"


def on_config(config):
    """Order the navigation as the manual's index does."""
    config.nav = ["README.md"]
    for section in (DOCS / "README.md").read_text("utf-8").split("\n## ")[1:]:
        title, _, text = section.partition("\n")
        config.nav.append({title: [address(DOCS / link) for link in LINK.findall(text)]})
    config.nav.append({"Python": [f"python/{module}.md" for module in MODULES]})


def on_files(files, config):
    pages = {f"python/{module}.md": f"# {module}\n\n::: {module}\n" for module in MODULES}
    for file in OUTSIDE:
        text = file.read_text("utf-8")
        listing = f"# {file.relative_to(ROOT)}\n\n```{file.suffix[1:]}\n{text}```\n"
        pages[address(file)] = text if file.suffix == ".md" else listing
    for path, text in pages.items():
        files.append(
            File.generated(config, path, content=text, inclusion=InclusionLevel.NOT_IN_NAV)
        )


def on_page_markdown(markdown, page, **_):
    path = page.file.src_uri
    if path.startswith("project/examples/"):
        return markdown
    if path.startswith("project/tests/"):  # The tags of upstream's tests look like references.
        markdown = markdown.replace("[DRA]", r"\[DRA\]")
    source = ROOT / path.removeprefix("project/") if path.startswith("project/") else DOCS / path
    return LINK.sub(
        lambda link: os.path.relpath(address(source.parent / link[0]), Path(path).parent), markdown
    )

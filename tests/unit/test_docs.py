"""README and docs name only commands, scripts, files and links that exist."""

from __future__ import annotations

import re
import runpy
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import manual_pages
import pytest
import yaml
from click.testing import CliRunner

from cluster.cli.creation import cluster_file, kind_file
from cluster.cli.main import cli, up
from cluster.engine.images import settings
from cluster.kubelet import configuration
from cluster.lab.chaos.mesh import files as mesh_files
from cluster.lab.chaos.spec import experiment
from cluster.lab.chaos.spec.actions import ACTIONS
from cluster.lab.operator_tests import definition_file
from cluster.lab.stress import profile
from cluster.machinery import defaulting, resources, validation

ROOT = Path(__file__).parents[2]
PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md"))]
PAGE_WORDS_MAX = 1_700
"""A page should have about 1,500 words. Split one that reaches this limit."""
GENERATED = {
    ROOT / "docs/reference/component-settings.md",  # tests/unit/test_settings.py
    ROOT / "docs/reference/fields.md",  # this file
    ROOT / "docs/reference/measurements.md",  # tests/unit/test_release_measurements.py
    ROOT / "tests/behaviour/nodes/ROWS.md",  # tests/behaviour/nodes/test_rows.py
}
"""The pages of generated tables, each with the test that compares it with its generator."""
FENCED = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
INLINE = re.compile(r"`([^`]+)`")
LINK = re.compile(r"\[[^\]]*\]\(([^)\s]+)\)")
COMMAND = re.compile(r"(?:^|[\s/(])raykube((?: +[^\s#|;&()]+)*)")
SCRIPT = re.compile(r"(?<![\w/.-])scripts/[\w-]+")
SUBCOMMAND = re.compile(r"(scripts/(?:bench|chaos|fuzz|simulate)) ([a-z-]+)")
YAML = re.compile(r"^```yaml\n(.*?)^```", re.MULTILINE | re.DOTALL)
FUNCTION = re.compile(r"(\w+)\(\)")
OURS = re.compile(r"(?:actors|cluster|raftstore|tests|examples|docs)/[\w./-]*\w")


SOURCES = "\n".join(
    path.read_text()
    for folder in ("actors", "cluster", "raftstore")
    for path in (ROOT / folder).rglob("*.py")
)
DEFINED = set(re.findall(r"def (\w+)", SOURCES))


def code_in(text: str) -> Iterator[str]:
    """Yield the lines of code blocks, and inline code, which may span lines."""
    for block in FENCED.findall(text):
        yield from block.splitlines()[1:-1]
    yield from (" ".join(code.split()) for code in INLINE.findall(FENCED.sub("", text)))


def parse(command: click.Command, words: list[str]) -> None:
    """Raises click.UsageError for a subcommand or an option that does not exist."""
    context = click.Context(
        command, info_name="raykube", **cli.context_settings | command.context_settings
    )
    if not isinstance(command, click.Group):
        command.make_parser(context).parse_args(words)
    elif words and not words[0].startswith("-"):
        _, chosen, rest = command.resolve_command(context, words)
        assert chosen is not None
        parse(chosen, rest)


def check_manifest(manifest: Any) -> None:
    """Validate an API object, a command's input file, or a fragment of either."""
    if isinstance(manifest, list):  # faults of an experiment
        head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
        experiment.read(head | {"metadata": {"name": "x"}, "spec": {"faults": manifest}})
    elif manifest.get("apiVersion") == kind_file.API_VERSION:
        kind_file.translate({k: v for k, v in manifest.items() if k not in ("apiVersion", "kind")})
    elif manifest.get("apiVersion") == "chaos-mesh.org/v1alpha1":
        mesh_files.translate(mesh_files.documents(yaml.dump(manifest).encode(), "x"), "x", 0, None)
    elif manifest.get("kind") == "KubeletConfiguration":
        configuration.parse(manifest)
    elif manifest.get("kind") == "Cluster":
        assert set(manifest) - {"apiVersion", "kind"} <= set(cluster_file.fields(up))
    elif manifest.get("kind") == "Experiment":
        experiment.read(manifest)
    elif manifest.get("kind") == "OperatorTest":
        definition_file.read(manifest)
    elif manifest.get("kind") == "StressProfile":
        profile.parse(manifest)
    elif "kind" in manifest:
        defaulting.apply(manifest)
        if resources.for_kind(manifest["apiVersion"], manifest["kind"]).namespaced:
            manifest["metadata"].setdefault("namespace", "default")
        assert validation.validate_create(manifest) == []
    elif "docker.io" in manifest:
        settings.parse(manifest)


def anchors(page: Path) -> set[str]:
    """The names that GitHub gives to the headings of a page."""
    headings = re.findall(r"^#+ (.+)$", FENCED.sub("", page.read_text()), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def counted_words(page: Path) -> int:
    """Count as `wc -w` does, without column separators and the rows of generated tables."""
    lines = page.read_text().splitlines()
    if page in GENERATED:
        lines = [line for line in lines if not line.startswith("|")]
    return sum(word != "|" for line in lines for word in line.split())


def test_each_page_of_the_manual_is_short() -> None:
    tops = (".github", "actors", "cluster", "examples", "raftstore", "raykube", "scripts", "tests")
    pages = [*PAGES, *(page for top in tops for page in (ROOT / top).rglob("*.md"))]
    words = {page: counted_words(page) for page in pages}
    assert {page: count for page, count in words.items() if count > PAGE_WORDS_MAX} == {}


def test_the_page_of_fields_is_the_one_that_is_generated() -> None:
    generator = runpy.run_path(str(ROOT / "scripts/generate-fields"))
    assert generator["PAGE"].read_text() == generator["page"](), "run scripts/generate-fields"


def test_every_field_has_a_meaning() -> None:
    tables = (ROOT / "docs/reference/fields.md").read_text().partition("## Experiment")[2]
    assert "| `faults` |" in tables
    assert [row for row in tables.splitlines() if row.endswith("|  |")] == []


def test_every_action_has_an_example() -> None:
    guides = "".join(page.read_text() for page in (ROOT / "docs/guides").glob("*.md"))
    assert set(re.findall(r"action: ([A-Z]\w+)", guides)) == set(ACTIONS)


@pytest.mark.parametrize("name", [*manual_pages.EXECUTED, "python-experiments"])
def test_an_example_shows_its_file_as_it_is(name: str) -> None:
    text = manual_pages.example(name)
    files = [
        (ROOT / path).read_text() for path in re.findall(r"\(\.\./\.\./(examples/.+?)\)", text)
    ]
    assert files
    for language, content in manual_pages.BLOCK.findall(text):
        if language == "python" or "apiVersion" in content:
            assert content in files


def test_errors_name_pages_that_the_command_prints() -> None:
    names = set(re.findall(r"`raykube docs ([a-z-]+)`", SOURCES))
    assert names
    for name in names:
        assert CliRunner().invoke(cli, ["docs", name]).output.startswith("# "), name


def test_the_index_links_to_every_page() -> None:
    index = ROOT / "docs/README.md"
    linked = {index.parent / link for link in LINK.findall(index.read_text())}
    assert set(index.parent.rglob("*.md")) - linked == {index}


def test_the_source_names_pages_that_exist() -> None:
    names = set(re.findall(r"(?<![\w/])docs/[\w/-]+\.md", SOURCES))
    assert names
    assert [name for name in names if not (ROOT / name).exists()] == []


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
class TestPage:
    def test_documented_commands_and_options_exist(self, page: Path) -> None:
        for code in code_in(page.read_text()):
            for arguments in COMMAND.findall(code):
                parse(cli, shlex.split(arguments))

    def test_documented_scripts_and_files_exist(self, page: Path) -> None:
        for code in code_in(page.read_text()):
            for name in SCRIPT.findall(code) + ([code] if OURS.fullmatch(code) else []):
                module = ROOT / f"{name.rpartition('.')[0]}.py"  # of `cluster/cli/up.run`
                assert (ROOT / name).exists() or module.exists(), name

    def test_documented_script_subcommands_exist(self, page: Path) -> None:
        for code in code_in(page.read_text()):
            for script, subcommand in SUBCOMMAND.findall(code):
                assert re.search(rf"\b{subcommand}\b", (ROOT / script).read_text()), code

    def test_documented_functions_exist(self, page: Path) -> None:
        """Checks bare function names, such as `decide()`."""
        named = {
            found[1] for code in code_in(page.read_text()) if (found := FUNCTION.fullmatch(code))
        }
        assert named <= DEFINED, named - DEFINED

    def test_documented_manifests_are_valid(self, page: Path) -> None:
        for text in YAML.findall(page.read_text()):
            for manifest in yaml.safe_load_all(text):
                check_manifest(manifest)

    def test_links_resolve(self, page: Path) -> None:
        for link in LINK.findall(FENCED.sub("", page.read_text())):
            if "://" in link:
                continue
            path, _, anchor = link.partition("#")
            target = (page.parent / path) if path else page
            assert target.exists(), link
            assert not anchor or anchor in anchors(target), link

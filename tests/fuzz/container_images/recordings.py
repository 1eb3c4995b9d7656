"""Stores containerd's results, with one line of JSON for each seed."""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path

from fuzz.container_images import layer_cases, registry_cases
from fuzz.container_images.comparison import Pulled, Unpacked
from fuzz.container_images.layer_cases import LayerCase
from fuzz.container_images.registry_cases import RegistryCase
from fuzz.container_images.trees import File

_DIRECTORY = Path(__file__).with_name("recorded")
_OUTDATED = "the generator has changed: run `scripts/fuzz containers {} --record`"


def encode_layers(seed: int, case: LayerCase, result: Unpacked) -> str:
    return json.dumps([seed, _checksum(case), result.tree], separators=(",", ":"))


def encode_pull(seed: int, case: RegistryCase, result: Pulled) -> str:
    return json.dumps([seed, str(case), result.label, result.phrases])


def save(subject: str, lines: Sequence[str]) -> None:
    (_DIRECTORY / f"{subject}.jsonl").write_text("\n".join(lines) + "\n")


def load_layers() -> Iterator[tuple[int, LayerCase, Unpacked]]:
    for line in (_DIRECTORY / "layers.jsonl").read_text().splitlines():
        seed, checksum, files = json.loads(line)
        case = layer_cases.generate(seed)
        assert _checksum(case) == checksum, _OUTDATED.format("layers")
        tree = {path: File(*fields) for path, fields in files.items()}
        yield seed, case, Unpacked(tree, "" if tree else "rejected")


def load_pulls() -> Iterator[tuple[int, RegistryCase, Pulled]]:
    for line in (_DIRECTORY / "registries.jsonl").read_text().splitlines():
        seed, options, label, phrases = json.loads(line)
        case = registry_cases.generate(seed)
        assert str(case) == options, _OUTDATED.format("registries")
        yield seed, case, Pulled(label, ", ".join(phrases))


def _checksum(case: LayerCase) -> int:
    return zlib.crc32("\n".join(case.steps).encode())

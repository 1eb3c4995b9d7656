"""The output of a build, on a node that only pretends to store images."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from cluster.handle.building import builder
from cluster.handle.errors import ImageError
from cluster.machinery.image_requests import ImageInfo


@pytest.mark.parametrize(("base", "last_lines"), [("scratch", ["built a:1 on n"]), ("typo", [])])
def test_an_unused_argument_is_reported_after_the_steps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, base: str, last_lines: list[str]
) -> None:
    node = Mock(node="n", architecture="amd64")
    node.image = AsyncMock(return_value=ImageInfo("id", "name", {}, {}))
    node.require = AsyncMock(side_effect=ImageError("not found"))
    monkeypatch.setattr(builder.NodeImages, "choose", AsyncMock(return_value=node))
    file = tmp_path / "Dockerfile"
    file.write_text(f"FROM {base}\nARG VERSION\nENV A=$VERSION\n")
    arguments = {"VERSION": "1", "VERISON": "2", "HTTP_PROXY": ""}
    lines: list[str] = []
    options = builder.Options(tmp_path, file, ["a:1"], arguments, "", True, "", "", lines.append)
    with contextlib.suppress(ImageError):
        asyncio.run(builder.build(Mock(offload=asyncio.to_thread), Mock(), options))
    steps = [line for line in lines if line.startswith("[line ")]
    assert steps
    assert lines == [*steps, "warning: no ARG declares the build argument VERISON", *last_lines]

"""Runs the stages of a Dockerfile on one node."""

from __future__ import annotations

import contextlib
import json
import math
import re
import tempfile
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from cluster.engine.images.documents import BadImage
from cluster.engine.images.editing.layer_writer import EditFailed
from cluster.handle import pod_specs
from cluster.handle.building import context, dockerfile
from cluster.handle.building.dockerfile import Dockerfile, Instruction, Stage
from cluster.handle.building.settings import Arguments, Settings
from cluster.handle.errors import ImageError, InfrastructureError
from cluster.handle.mounts import Mount
from cluster.handle.node_images import NodeImages, Progress
from cluster.handle.pod import AsyncPod
from cluster.handle.session import Session
from cluster.machinery import image_requests as requests
from cluster.machinery import meta, user_emulation
from cluster.machinery.image_requests import Copy, Derive, ImageInfo
from cluster.machinery.meta import Object
from cluster.machinery.path_patterns import IgnoreRules

_PROXIES = ("http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy")
"""These build arguments need no ARG, and do not affect the cache."""
_STEP_S = 24 * 3600.0
"""The limit of one RUN. It also removes the pod of a build whose process was killed."""
_STEP_LABEL = "raykube.dev/build-step"
_SHOWN_LINES = 20
_SHOWN_CHARACTERS = 200


@dataclass(frozen=True)
class Options:
    directory: Path
    file: Path
    tags: Sequence[str]
    build_args: Mapping[str, str]
    target: str
    uses_cache: bool
    node: str
    namespace: str
    progress: Progress


@dataclass
class _StageImage:
    """The state of a stage after some of its instructions."""

    layers: ImageInfo
    """An entry of the node's build cache."""
    settings: Settings
    history: list[Object] = field(default_factory=list)

    def as_config(self) -> Object:
        author = {"author": self.settings.author} if self.settings.author else {}
        config = {"config": self.settings.config, "history": self.history, **author}
        return config | {"created": self.created}

    @property
    def created(self) -> str:
        """When the files were built. With this time, an unchanged image keeps its ID."""
        return str(self.layers.config.get("created") or meta.format_time(time.time()))


_STEP_ANNOTATIONS = {user_emulation.ANNOTATION: user_emulation.UserEmulation.FULL.value}
"""An owner that `sed -i` or `useradd` gets wrong would stay in the image."""
StartPod = Callable[..., Awaitable[AsyncPod]]
"""`AsyncCluster.run`."""


async def build(session: Session, start_pod: StartPod, options: Options) -> str:
    """Build an image, and return its ID. Raises ImageError, InfrastructureError or OSError."""
    parsed, rules = await session.offload(partial(_read, options))
    node = await NodeImages.choose(session, options.node)
    pack = partial(context.pack, options.directory, rules)
    async with contextlib.aclosing(
        _Build(session, start_pod, node, parsed, pack, options)
    ) as build:
        return await build.run()


def _read(options: Options) -> tuple[Dockerfile, IgnoreRules]:
    if not options.directory.is_dir():
        raise ImageError(f"{options.directory} is not a directory")
    path = options.file
    try:
        parsed = dockerfile.parse(_read_text(path), options.target)
        own_rules = path.with_name(f"{path.name}.dockerignore")
        path = own_rules if own_rules.exists() else options.directory / ".dockerignore"
        return parsed, IgnoreRules(_read_text(path) if path.exists() else "")
    except FileNotFoundError:
        is_default = path == options.directory / "Dockerfile"
        advice = "name the Dockerfile with `--file`" if is_default else "check the path"
        raise ImageError(f"there is no {path}: {advice}") from None
    except ValueError as error:
        raise ImageError(f"{path}: {error}") from None


def _read_text(path: Path) -> str:
    with open(path, "rb") as file:
        return dockerfile.decode(file.read(dockerfile.SIZE_BYTES_MAX + 1))


class _Build:
    def __init__(
        self,
        session: Session,
        start_pod: StartPod,
        node: NodeImages,
        parsed: Dockerfile,
        pack_context: Callable[[Path], context.PackedContext],
        options: Options,
    ) -> None:
        self._session = session
        self._start_pod = start_pod
        self._node = node
        self._parsed = parsed
        self._pack_context = pack_context
        self._options = options
        self._report = options.progress
        self._platform = f"linux/{node.architecture}"
        self._globals = Arguments(options.build_args, {})
        self._built: dict[int, _StageImage] = {}
        self._context: ImageInfo | None = None
        self._holds = contextlib.AsyncExitStack()
        self._held: set[str] = set()

    async def aclose(self) -> None:
        await self._holds.aclose()

    async def _hold(self, image: ImageInfo) -> ImageInfo:
        """Keep an image that no pod uses for the rest of the build, even if the disk fills up."""
        if image.image_id not in self._held:
            await self._holds.enter_async_context(self._node.holding(image))
            self._held.add(image.image_id)
        return image

    async def run(self) -> str:
        for prefix in ("BUILD", "TARGET"):
            self._globals.values[f"{prefix}PLATFORM"] = self._platform
            self._globals.values[f"{prefix}OS"] = "linux"
            self._globals.values[f"{prefix}ARCH"] = self._node.architecture
        for instruction in self._parsed.arguments:
            with self._naming(instruction):
                self._globals.declare(instruction, {})
        try:
            stage = await self._stage(self._target())
        finally:
            # The steps' output would bury an earlier warning, which may also explain a failure.
            self._warn_about_unused_arguments()
        names = self._options.tags
        request = Derive(stage.layers.image_id, names=names, config=stage.as_config())
        image = await self._node.image(request)
        self._report(f"built {', '.join(names)} on {self._node.node}")
        return image.image_id

    def _target(self) -> int:
        names = [stage.name for stage in self._parsed.stages]
        target = self._options.target.lower()
        if target and target not in names:
            known = ", ".join(filter(None, names)) or "none"
            file = self._options.file
            raise ImageError(f"{file} has no stage {target}; its named stages are: {known}")
        return names.index(target) if target else len(names) - 1

    def _warn_about_unused_arguments(self) -> None:
        instructions = [each for stage in self._parsed.stages for each in stage.instructions]
        declared = {
            word.partition("=")[0]
            for instruction in (*self._parsed.arguments, *instructions)
            if instruction.keyword == "ARG"
            for word in instruction.words()
        }
        for name in self._options.build_args:
            if name not in declared and name.lower() not in _PROXIES:
                self._report(f"warning: no ARG declares the build argument {name}")

    @contextlib.contextmanager
    def _naming(self, instruction: Instruction) -> Iterator[None]:
        """Add the instruction to an error, unless an earlier stage's instruction has caused it."""
        try:
            yield
        except (_StepFailed, InfrastructureError):
            raise
        except (RuntimeError, TimeoutError, ValueError) as error:
            place = f"{self._options.file}: line {instruction.line}"
            raise _StepFailed(f"{place}: {instruction.keyword}: {error}") from None

    async def _stage(self, index: int) -> _StageImage:
        """Build a stage. Like BuildKit, this skips the stages that the target does not need."""
        if index not in self._built:
            stage = self._parsed.stages[index]
            with self._naming(stage.start):
                image = await self._begin(stage, index)
                triggers = list(dockerfile.instructions("\n".join(image.settings.triggers)))
            inherited = [replace(each, line=stage.start.line) for each in triggers]
            for instruction in (*inherited, *stage.instructions):
                with self._naming(instruction):
                    await self._execute(instruction, image, index)
            self._built[index] = image
        return self._built[index]

    async def _begin(self, stage: Stage, index: int) -> _StageImage:
        expand = partial(stage.start.expand, variables=self._globals.values)
        platform = expand(stage.start.flag("platform") or self._platform)
        if not f"{platform}/".startswith(f"{self._platform}/"):
            raise ValueError(f"--platform={platform} differs from the node's {self._platform}")
        name = expand(stage.start.words()[0])
        arguments = Arguments(self._options.build_args, self._globals.values)
        if (earlier := self._earlier_stage(name, index)) is not None:
            parent = await self._stage(earlier)
            await self._hold(parent.layers)
            arguments.values.update(parent.settings.arguments.values)
            self._announce(stage.start)
            settings = Settings(parent.as_config(), arguments)
            return _StageImage(parent.layers, settings, list(parent.history))
        self._announce(stage.start)
        base = None if name == "scratch" else await self._node.require(name, self._report)
        layers = await self._node.image(Derive(base.image_id if base else ""))
        config = base.config if base else {}
        # Other tools expect one entry for each layer.
        history = config.get("history") or [{} for _ in layers.diff_ids]
        return _StageImage(layers, Settings(config, arguments), list(history))

    def _earlier_stage(self, name: str, index: int) -> int | None:
        if not name:
            raise ValueError("the name is empty after the variables were expanded")
        names = [stage.name for stage in self._parsed.stages[:index]]
        return names.index(name.lower()) if name.lower() in names else None

    def _announce(self, instruction: Instruction) -> None:
        self._report(f"[line {instruction.line}] {str(instruction)[:_SHOWN_CHARACTERS]}")

    async def _execute(self, instruction: Instruction, image: _StageImage, index: int) -> None:
        dockerfile.refuse_here_documents(instruction)  # A base image's ONBUILD can need any stage.
        before = image.layers
        if instruction.keyword in ("ADD", "COPY"):
            if instruction.flag("from"):  # Another stage may have to be built first.
                await self._hold(image.layers)
            source = await self._hold(await self._source(instruction, image.settings, index))
            self._announce(instruction)
            await self._copy(image, _copy_request(instruction, image.settings, source))
        elif instruction.keyword == "RUN":
            self._announce(instruction)
            image.layers = await self._run_command(instruction, image)
        else:
            self._announce(instruction)
            image.settings.apply(instruction)
        if instruction.keyword == "WORKDIR":
            settings = image.settings
            await self._copy(image, Copy(settings.absolute("."), owner=settings.user or None))
        entry: Object = {"created": image.created, "created_by": str(instruction)}
        if image.layers.diff_ids == before.diff_ids:
            entry["empty_layer"] = True
        image.history.append(entry)

    async def _copy(self, image: _StageImage, copy: Copy) -> None:
        reply = await self._node.ask(Derive(image.layers.image_id, copy=copy))
        assert reply.image is not None
        image.layers = reply.image
        if reply.was_cached and copy.sources:
            self._report("cached")

    async def _source(self, instruction: Instruction, settings: Settings, index: int) -> ImageInfo:
        if (flag := instruction.flag("from")) is None:
            return await self._upload_context()
        name = instruction.expand(flag, self._globals.values | settings.variables)
        earlier = int(name) if name.isdecimal() else self._earlier_stage(name, index)
        later_names = [stage.name for stage in self._parsed.stages[index:]]
        if name.lower() in later_names or (earlier is not None and earlier >= index):
            raise ValueError(f"--from={name} is not an earlier stage")
        if earlier is None:
            return await self._node.require(name, self._report)
        return (await self._stage(earlier)).layers

    async def _upload_context(self) -> ImageInfo:
        if self._context is not None:
            return self._context
        with tempfile.TemporaryDirectory(prefix="raykube-build-") as directory:
            path = Path(directory, "context")
            try:
                packed = await self._session.offload(partial(self._pack_context, path))
            except (EditFailed, BadImage, OSError) as error:
                remedy = "list it in .dockerignore if the build does not need it"
                raise ImageError(f"failed to read the directory: {error}: {remedy}") from None
            key = f"context {packed.diff_id}"
            self._context = (await self._node.ask(requests.FindCached(key))).image
            if self._context is None:
                size_kb = math.ceil(packed.size_bytes / 1000)
                self._report(f"sending {size_kb:,} kB to {self._node.node}")
                await self._node.upload(path, packed.digest)
                request = Derive(blob=(packed.digest, packed.diff_id), cache_key=key)
                self._context = await self._node.image(request)
        return self._context

    async def _run_command(self, instruction: Instruction, image: _StageImage) -> ImageInfo:
        settings = image.settings
        command = settings.command(instruction)
        if not command:
            raise ValueError("the command is empty")
        expand = partial(instruction.expand, variables=settings.variables)
        mounts = [settings.absolute(expand(target)) for target in instruction.cache_mounts()]
        cwd = settings.absolute(".")
        inputs = [command, settings.variables, settings.user, cwd, mounts, instruction.flags]
        inputs.append(_STEP_ANNOTATIONS)  # Steps that ran without them may have wrong owners.
        key = json.dumps([image.layers.diff_ids, *inputs], sort_keys=True)
        cached = (await self._node.ask(requests.FindCached(key))).image
        if cached is not None and self._options.uses_cache:
            self._report("cached")
            return cached
        proxies = {k: v for k, v in self._options.build_args.items() if k.lower() in _PROXIES}
        pod = await self._start_pod(
            image.layers.name,
            command,
            env=proxies | settings.variables,
            network=instruction.flag("network") != "none",
            mounts={path: Mount.scratch() for path in mounts},
            namespace=self._options.namespace,
            labels={_STEP_LABEL: str(instruction.line)},
            annotations=_STEP_ANNOTATIONS,
            container={"imagePullPolicy": "Never", "workingDir": cwd},
            spec={"nodeName": self._node.node, "securityContext": await self._security(image)},
            lifetime_s=_STEP_S,
        )
        async with pod:
            await self._follow(pod)
            container = pod.namespace, pod.name, pod_specs.CONTAINER
            return await self._node.image(Derive(container=container, cache_key=key))

    async def _security(self, image: _StageImage) -> Object:
        """Return the pod's user. A pod can name its user and group only by number."""
        if not (user := image.settings.user):
            return {}
        uid, gid = (await self._node.ask(requests.ResolveUser(image.layers.image_id, user))).ids
        policy = "Strict" if ":" in user else "Merge"  # A named group replaces all of the user's.
        return {"runAsUser": uid, "runAsGroup": gid, "supplementalGroupsPolicy": policy}

    async def _follow(self, pod: AsyncPod) -> None:
        last_lines: deque[str] = deque(maxlen=_SHOWN_LINES)
        async for line in pod.follow_logs():
            self._report(line)
            last_lines.append(line[:_SHOWN_CHARACTERS])
        if code := await pod.wait(_STEP_S):
            cause = "ran out of memory" if code.reason == "OOMKilled" else f"exited with {code}"
            raise ImageError("\n".join([f"the command {cause}", *last_lines]))


class _StepFailed(ImageError):
    """An error that names its instruction."""


def _copy_request(instruction: Instruction, settings: Settings, source: ImageInfo) -> Copy:
    expand = partial(instruction.expand, variables=settings.variables)
    *sources, destination = map(expand, instruction.words())
    dockerfile.refuse_remote_sources(sources)
    path = settings.absolute(destination)
    if destination.rpartition("/")[2] in ("", ".", ".."):
        path = path.rstrip("/") + "/"
    mode = expand(instruction.flag("chmod") or "")
    if not re.fullmatch(r"0?[0-7]{0,4}", mode):
        raise ValueError(f"expected an octal mode such as --chmod=755, found {mode}")
    return Copy(
        destination=path,
        image_id=source.image_id,
        sources=sources,
        owner=expand(instruction.flag("chown") or "") or None,
        mode=int(mode, 8) if mode else None,
        extracts=instruction.keyword == "ADD",
    )

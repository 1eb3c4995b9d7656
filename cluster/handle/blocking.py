"""Derives the handle's blocking methods from its coroutines. See `session`."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar, cast

A = TypeVar("A")
T = TypeVar("T")
U = TypeVar("U")
P = ParamSpec("P")


class Blocking(Generic[A]):
    """The blocking form of an object that has a `BlockingSession`."""

    def __init__(self, wrapped: A) -> None:
        self._wrapped = wrapped


def finish(work: Awaitable[T]) -> T:
    """Run a coroutine that never suspends, and return its result."""
    try:
        next(work.__await__())
    except StopIteration as stop:
        return cast(T, stop.value)
    raise AssertionError("a method of the handle has awaited something other than its session")


def method(
    function: Callable[Concatenate[A, P], Awaitable[T]],
) -> Callable[Concatenate[Blocking[A], P], T]:
    @functools.wraps(function)
    def call(self: Blocking[A], /, *arguments: P.args, **options: P.kwargs) -> T:
        return finish(function(self._wrapped, *arguments, **options))

    return call


def factory(
    function: Callable[Concatenate[A, P], Awaitable[T]], wrap: Callable[[T], U]
) -> Callable[Concatenate[Blocking[A], P], U]:
    """Return a method whose result `wrap` converts to its blocking form."""

    @functools.wraps(function)
    def create(self: Blocking[A], /, *arguments: P.args, **options: P.kwargs) -> U:
        return wrap(finish(function(self._wrapped, *arguments, **options)))

    return create


def iterator(
    function: Callable[Concatenate[A, P], AsyncGenerator[T, None]],
) -> Callable[Concatenate[Blocking[A], P], Iterator[T]]:
    @functools.wraps(function)
    def iterate(self: Blocking[A], /, *arguments: P.args, **options: P.kwargs) -> Iterator[T]:
        items = function(self._wrapped, *arguments, **options)
        try:
            with contextlib.suppress(StopAsyncIteration):
                while True:
                    yield finish(anext(items))
        finally:
            finish(items.aclose())

    return iterate


def context(
    function: Callable[Concatenate[A, P], contextlib.AbstractAsyncContextManager[T]],
    wrap: Callable[[T], U],
) -> Callable[Concatenate[Blocking[A], P], contextlib.AbstractContextManager[U, None]]:
    """Return a method for `with` statements, whose target is the result of `wrap`."""

    @functools.wraps(function)
    def create(self: Blocking[A], /, *arguments: P.args, **options: P.kwargs) -> _Context[T, U]:
        return _Context(function(self._wrapped, *arguments, **options), wrap)

    return create


class _Context(Generic[T, U]):
    def __init__(
        self, manager: contextlib.AbstractAsyncContextManager[T], wrap: Callable[[T], U]
    ) -> None:
        self._manager, self._wrap = manager, wrap

    def __enter__(self) -> U:
        return self._wrap(finish(self._manager.__aenter__()))

    def __exit__(self, *error: Any) -> None:
        finish(self._manager.__aexit__(*error))

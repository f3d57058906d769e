"""Every call that works with the Python package of a release works with this version. Annotations are not compared."""

import __future__

import asyncio
import inspect
import io
import os
import re
from inspect import Parameter
from pathlib import Path

import ashlar
import ashlar.iceberg
import pytest
from fsspec.asyn import AsyncFileSystem
from fsspec.callbacks import DEFAULT_CALLBACK

LISTINGS = sorted((Path(__file__).parents[2] / "integration-tests/released").glob("*/python.txt"))
# The names that base classes and defaults use in a listing.
SCOPE = {"AsyncFileSystem": AsyncFileSystem, "DEFAULT_CALLBACK": DEFAULT_CALLBACK, "io": io, "os": os}
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def parse_signature(text):
    scope = dict(SCOPE)
    exec(compile(f"def function{text}: pass", text, "exec", __future__.annotations.compiler_flag), scope)  # noqa: S102
    return inspect.signature(scope["function"])


def signature_changes(released, current):
    """Yields the differences between two signatures that break a caller."""
    parameters = list(current.parameters.values())
    kept = set()
    for position, old in enumerate(released.parameters.values()):
        if old.kind in VARIADIC:
            new = next((new for new in parameters if new.kind == old.kind), None)
        elif old.kind in POSITIONAL:
            new = next((new for new in parameters[position:position + 1] if new.kind in POSITIONAL), None)
        else:
            new = current.parameters.get(old.name)
        is_named = old.kind in (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
        if new is None or is_named and (new.name != old.name or new.kind == Parameter.POSITIONAL_ONLY):
            yield f"{old.name} is removed, renamed or moved"
        elif old.default is not Parameter.empty and new.default != old.default:
            yield f"{old.name} had the default {old.default!r}"
        kept.add(new and new.name)
    yield from (f"{new.name} is required" for new in parameters if new.name not in kept and new.kind not in VARIADIC and new.default is Parameter.empty)


def changes(line, objects):
    """Yields the ways in which the package differs from one line of a listing."""
    if found := re.fullmatch(r"class (\w+)\((.*)\)", line):
        if found[2] and not isinstance(objects[found[1]], eval(found[2], dict(SCOPE))):
            yield "the base class is gone"
        return
    owner, name, rest = re.fullmatch(r"([\w.]+)\.(\w+)(.*)", line).groups()
    if not hasattr(objects[owner], name):
        yield "it is gone"
    elif rest in (" attribute", " property"):
        if inspect.isroutine(getattr(objects[owner], name)):
            yield "it has become a method"
    elif rest.startswith(" = "):
        if repr(getattr(objects[owner], name)) != rest.removeprefix(" = "):
            yield "it has another value"
    elif rest:
        function = getattr(type(objects[owner]), name)
        if (inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)) != rest.endswith(" async"):
            yield "it has changed between blocking and asynchronous"
        if rest == " as in fsspec":
            released = inspect.signature(getattr(AsyncFileSystem, f"_{name}"))
        else:
            released = parse_signature(rest.removesuffix(" async"))
        yield from signature_changes(released, inspect.signature(function))


@pytest.mark.parametrize("listing", LISTINGS, ids=lambda path: path.parent.name)
def test_released_names_and_signatures_are_kept(listing, fs, root):
    fs.pipe_file(f"{root}/file", b"content")
    fs.enable_feed(root)
    events = fs.watch(root, timeout=0)

    async def compare():
        async with await fs.open_async(f"{root}/file") as async_reader, await fs.open_async(f"{root}/async", "wb") as async_writer:
            with fs.open(f"{root}/file") as reader, fs.open(f"{root}/new", "wb") as writer:
                files = {"FileReader": reader, "FileWriter": writer, "AsyncFileReader": async_reader, "AsyncFileWriter": async_writer}
                objects = {"ashlar": ashlar, "ashlar.iceberg": ashlar.iceberg, "AshlarFileSystem": fs, "EventIterator": events, **files}
                return [f"{line}: {change}" for line in listing.read_text().splitlines() for change in changes(line, objects)]

    broken = asyncio.run(compare())
    assert not broken, "\n".join(broken)


@pytest.mark.parametrize(
    ("current", "expected"),
    [
        ("(a, /, b=1, *, c=2, **rest)", []),
        ("(x, b=1, d=0, *more, c=2, e=0, **others)", []),
        ("(a, /, x=1, *, c=2, **rest)", ["b is removed, renamed or moved"]),
        ("(a, /, d=0, b=1, *, c=2, **rest)", ["b is removed, renamed or moved"]),
        ("(a, b=1, /, *, c=2, **rest)", ["b is removed, renamed or moved"]),
        ("(a, /, *, b=1, c=2, **rest)", ["b is removed, renamed or moved"]),
        ("(a, /, b, *, c=3, **rest)", ["b had the default 1", "c had the default 2"]),
        ("(a, /, b=1, *, c=2, d)", ["rest is removed, renamed or moved", "d is required"]),
    ],
)
def test_only_additions_are_allowed(current, expected):
    released = parse_signature("(a, /, b=1, *, c=2, **rest)")
    assert list(signature_changes(released, parse_signature(current))) == expected

"""Edits configuration files."""

import json
import tomllib
from pathlib import Path
from typing import Any

Table = dict[str, Any]


def inline(value: Any) -> str:
    """Returns a value in the syntax of TOML."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{json.dumps(key)} = {inline(item)}" for key, item in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(inline, value)) + "]"
    return json.dumps(str(value) if isinstance(value, Path) else value, ensure_ascii=False)


def assignments(table: Table) -> str:
    """Returns one line for each value that is not None."""
    return "".join(f"{key} = {inline(value)}\n" for key, value in table.items() if value is not None)


def merged(base: Table, changes: Table) -> Table:
    """Merges tables recursively. Other values, also arrays, are replaced, and None removes one."""
    result = dict(base)
    for key, value in changes.items():
        result[key] = merged(result.get(key, {}), value) if isinstance(value, dict) else value
    return {key: value for key, value in result.items() if value is not None}


def read(path: Path) -> Table:
    return tomllib.loads(path.read_text())


def write(path: Path, *layers: str | Table) -> None:
    """Writes a file with the merged layers, each of which is TOML or a table."""
    settings: Table = {}
    for layer in layers:
        settings = merged(settings, tomllib.loads(layer) if isinstance(layer, str) else layer)
    sections = {key: value for key, value in settings.items() if isinstance(value, dict)}
    text = assignments({key: value for key, value in settings.items() if key not in sections})
    path.write_text(text + "".join(f"\n[{key}]\n{assignments(section)}" for key, section in sections.items()))

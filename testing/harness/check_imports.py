"""Checks that the harness imports no suite, and that no suite imports another. scripts/lint.sh runs it."""

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

TESTING = Path(__file__).resolve().parents[1]
HARNESS = TESTING / "harness"
# Installed packages that have the name of a suite.
NAMESAKES = {"hdfs", "nbd"}
PATH_CHANGE = re.compile(r"""PYTHONPATH["'\]]*\s*(\+?=[^=]|:)|sys\.path\b""")


def modules(directory: Path) -> set[str]:
    return {path.stem for path in directory.glob("*.py")} | {path.parent.name for path in directory.glob("*/__init__.py")}


def imports(file: Path) -> Iterator[tuple[int, str]]:
    """Yields the line and the dotted name of each absolute import."""
    for node in ast.walk(ast.parse(file.read_text(), file)):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            yield from ((node.lineno, f"{node.module}.{alias.name}") for alias in node.names)


def foreign_names(directory: Path, suites: list[Path]) -> set[str]:
    """Returns the names by which a file of the directory could import another suite."""
    names = set()
    for suite in set(suites) - {directory}:
        names |= {suite.name, *modules(suite), *(f"{suite.name}.{module}" for module in modules(suite))}
    own = set() if directory == HARNESS else modules(directory)
    return names - own - NAMESAKES - {HARNESS.name}


def problems() -> Iterator[str]:
    suites = sorted({path.parent for path in TESTING.glob("*/*.py")} - {HARNESS})
    for directory in [HARNESS, *suites]:
        foreign = foreign_names(directory, suites)
        for file in directory.rglob("*.py"):
            for line, name in imports(file):
                if any(f"{name}.".startswith(f"{prefix}.") for prefix in foreign):
                    yield f"{file}:{line}: {name} belongs to another suite; move it to testing/harness"
    for file in (file for suite in suites for pattern in ("*.py", "*.sh") for file in suite.rglob(pattern)):
        for line, text in enumerate(file.read_text().splitlines(), start=1):
            if PATH_CHANGE.search(text):
                yield f"{file}:{line}: a suite must not change the import path; use with_harness of scripts/cluster.sh"


if __name__ == "__main__":
    sys.exit("\n".join(problems()) or 0)

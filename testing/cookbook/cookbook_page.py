"""Extracts the recipes of docs/cookbook.md and runs them as they are written.

Each `##` section except Setup is a recipe, which runs after Setup in the same shell. The language of a code block defines its role:

- `sh`: commands, all of which must succeed.
- `text`: the exact standard output of the commands since the previous `text` block.
- any other: a file. The text before the block ends with its name, as in "Save it as `query.py`:".
"""

import argparse
import contextlib
import difflib
import os
import re
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/cookbook.md"
INSTALLER = ROOT / "scripts/tools.sh"
SETUP = "setup"
TIMEOUT_SECONDS = 900
LOG_TAIL_LINES = 40

HEADING_OR_BLOCK = re.compile(r"^## (?P<heading>[^\n]+)$|^```(?P<language>\w+)\n(?P<code>.*?)^```$", re.MULTILINE | re.DOTALL)
FILE_NAME = re.compile(r"`(\w[\w-]*(?:/[\w-]+)*\.\w+)`:\s*\Z")
VERSION = re.compile(r"\b\d+\.\d+\.\d+\b")


class RecipeError(Exception):
    """A recipe is malformed, or does not behave as the page states."""


@dataclass(frozen=True)
class CodeBlock:
    line: int
    language: str
    code: str
    introduction: str


def read_sections() -> dict[str, list[CodeBlock]]:
    """Returns the code blocks of each section, by its heading in lower case."""
    text = PAGE.read_text()
    sections: dict[str, list[CodeBlock]] = {}
    blocks: list[CodeBlock] = []
    previous_end = 0
    for match in HEADING_OR_BLOCK.finditer(text):
        if match["heading"]:
            blocks = sections.setdefault(match["heading"].lower(), [])
        else:
            line = text.count("\n", 0, match.start()) + 1
            blocks.append(CodeBlock(line, match["language"], match["code"], text[previous_end : match.start()]))
        previous_end = match.end()
    if text.count("```") != 2 * sum(map(len, sections.values())):
        raise RecipeError(f"{PAGE.name} has a code block that would not run: it is indented, has no language or precedes the first section")
    return sections


def select_recipes(requested: list[str]) -> list[str]:
    known = [name for name in read_sections() if name != SETUP]
    if unknown := [name for name in requested if name not in known]:
        raise RecipeError(f"unknown recipe {', '.join(unknown)}; choose from {', '.join(known)}")
    return requested or known


def installer_text(name: str) -> str:
    """Returns an installer, followed by those that it calls."""
    [text] = re.findall(rf"^install_{name}\(\) {{(?: [^\n]*|\n.*?\n)}}$", INSTALLER.read_text(), re.MULTILINE | re.DOTALL)
    return text + "".join(map(installer_text, re.findall(r"\sinstall_(\w+)", text)))


def check_versions(recipe: str, introduction: str) -> None:
    """Checks that the versions before a recipe's first block are pinned by its installer."""
    pinned = set(VERSION.findall(installer_text(f"cookbook_{recipe}")))
    stated = set(VERSION.findall(introduction))
    if pinned and not stated:
        raise RecipeError(f"{recipe} does not state the version that it is tested with")
    if unpinned := stated - pinned:
        raise RecipeError(f"{recipe} states version {', '.join(sorted(unpinned))}, which {INSTALLER.name} does not install")


def output_file(expected: CodeBlock) -> str:
    """Returns the name of the file that receives the output to compare with a `text` block."""
    return f"stdout-{expected.line}.log"


def build_script(blocks: list[CodeBlock], work: Path) -> str:
    """Writes the files of a recipe to `work` and returns its commands."""
    script = commands = ""
    for block in blocks:
        if block.language == "sh":
            commands += block.code
        elif block.language == "text":
            script += f"{{\n{commands}}} >'{work / output_file(block)}'\n"
            commands = ""
        elif name := FILE_NAME.search(block.introduction):
            path = work / name[1]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(block.code)
        else:
            raise RecipeError(f"{PAGE.name}:{block.line}: the text before this block must end with its file name")
    if commands or not script:
        raise RecipeError("a recipe must end with commands and a `text` block of their output")
    return script


def run_script(script: str, work: Path, environment: dict[str, str]) -> None:
    """Runs commands until the first failure, and then kills what they left running. Their standard error goes to stderr.log."""
    trap = "trap 'echo \"failed: $BASH_COMMAND\" >&2' ERR\n"
    with (work / "stderr.log").open("w") as log:
        shell = subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", trap + script], cwd=work, env=environment, stdin=subprocess.DEVNULL, stderr=log, process_group=0
        )
    try:
        if status := shell.wait(TIMEOUT_SECONDS):
            raise RecipeError(f"the commands ended with exit code {status}")
    except subprocess.TimeoutExpired:
        raise RecipeError(f"the commands did not end within {TIMEOUT_SECONDS} s") from None
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()


def check_output(expected: CodeBlock, actual: str) -> None:
    if actual != expected.code:
        diff = difflib.unified_diff(expected.code.splitlines(keepends=True), actual.splitlines(keepends=True), "page", "output")
        raise RecipeError(f"{PAGE.name}:{expected.line}: the output differs\n{''.join(diff)}")


def print_logs(directory: Path) -> None:
    for log in sorted(directory.glob("*.log")):
        print(f"-- end of {log.name}", *log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:], sep="\n", file=sys.stderr)


def run_recipe(recipe: str, work: Path, environment: dict[str, str]) -> None:
    sections = read_sections()
    blocks = sections[recipe]
    if not blocks:
        raise RecipeError(f"{recipe} has no code blocks")
    check_versions(recipe, blocks[0].introduction)
    blocks = sections[SETUP] + blocks
    try:
        run_script(build_script(blocks, work), work, environment)
    except RecipeError:
        print_logs(work)
        raise
    for block in blocks:
        if block.language == "text":
            check_output(block, (work / output_file(block)).read_text())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("list", help="validate and print the given recipe names, or print all").add_argument("recipes", nargs="*")
    run = commands.add_parser("run", help="run a recipe in a directory, with exactly the given environment")
    run.add_argument("recipe")
    run.add_argument("directory", type=Path)
    run.add_argument("environment", nargs="*", metavar="NAME=VALUE")
    arguments = parser.parse_args()
    # Unwinds, so that run_script kills the recipe's processes.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        if arguments.command == "list":
            print(*select_recipes(arguments.recipes), sep="\n")
        else:
            run_recipe(arguments.recipe, arguments.directory, dict(entry.split("=", 1) for entry in arguments.environment))
    except RecipeError as error:
        sys.exit(f"FAILED  {error}")


if __name__ == "__main__":
    main()

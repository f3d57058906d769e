"""Runs programs, and reads the commands of the manual."""

import os
import re
import subprocess
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
TOOLS = Path.home() / ".cache/ashlar/tools"
ASHLAR = os.environ.get("ASHLAR", "")


def run(*command: str | Path, stdin: str = "", cwd: Path | None = None) -> str:
    """Runs a program, and returns its output."""
    done = subprocess.run(command, check=False, capture_output=True, text=True, input=stdin, cwd=cwd, timeout=900)
    if done.returncode != 0:
        raise RuntimeError(f"{command} ended with status {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def succeeds(*command: str | Path) -> bool:
    return subprocess.run(command, check=False, capture_output=True, timeout=600).returncode == 0


def blocks(page: str, heading: str, language: str = "sh") -> list[str]:
    """Returns the code blocks below a heading of a page."""
    section = re.split(r"\n#+ ", (CHECKOUT / page).read_text().partition(f"# {heading}\n")[2])[0]
    found = re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)
    if not found:
        raise LookupError(f"{page} has no {language} block below {heading!r}")
    return found


def run_as(user: int, groups: list[int], script: str, cwd: Path) -> subprocess.CompletedProcess[str]:
    """Runs a script as another user, who need not be able to reach the directory."""
    command = ["setpriv", f"--reuid={user}", f"--regid={user}", f"--groups={','.join(map(str, [user, *groups]))}", "sh", "-ec", script]
    return subprocess.run(command, check=False, capture_output=True, text=True, cwd=cwd, timeout=600)

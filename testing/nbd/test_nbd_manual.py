"""Follows docs/nbd.md literally."""

import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs/nbd.md"


def test_commands_of_the_page_work(cluster, tmp_path):
    path = f"{Path(cluster.ashlar).parent}:{os.environ['PATH']}"
    options = {"cwd": tmp_path, "env": {**os.environ, "PATH": path, "ASHLAR_CONFIG": f"{cluster.root}/client.toml"}}
    blocks = re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
    assert blocks
    with ExitStack() as servers:
        for block in blocks:
            if block.startswith("ashlar nbd"):
                server = servers.enter_context(subprocess.Popen(["bash", "-c", f"exec {block}"], stdout=subprocess.PIPE, **options))
                servers.callback(server.terminate)
                assert b"is ready on" in server.stdout.readline(), block
            else:
                subprocess.run(["bash", "-e", "-c", block], check=True, **options)

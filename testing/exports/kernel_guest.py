"""The first process of the guest of kernel_host.py. It runs the script of each TCP connection, and replies with its status and output."""

import json
import os
import socketserver
import subprocess
import sys

SETUP = """
mount -t proc proc /proc
mount -t tmpfs run /run
mkdir -p /run/lib /run/mnt
ln -s "$1" /run/lib/modules
printf '#!/bin/sh\\nexec /sbin/modprobe --dirname /run "$@"\\n' >/run/modprobe
chmod +x /run/modprobe
echo /run/modprobe >/proc/sys/kernel/modprobe
ip address add "$2/24" dev vec0
ip link set vec0 up
"""


class ScriptHandler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        request = json.loads(self.rfile.readline())
        uid = request["uid"]
        done = subprocess.run(
            ["bash", "-ec", request["script"]], user=uid, group=uid, check=False, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        self.wfile.write(json.dumps([done.returncode, done.stdout.decode(errors="replace")]).encode())


def main(modules: str, address: str, port: str) -> None:
    os.environ["PATH"] = "/usr/sbin:/usr/bin"
    subprocess.run(["sh", "-ec", SETUP, "-", modules, address], check=True)
    socketserver.ThreadingTCPServer((address, int(port)), ScriptHandler).serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])

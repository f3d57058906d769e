#!/usr/bin/env bash
# stage-system.sh BINARY ROOT: installs the files that the Debian package and the RPM share, and prints the name of the package.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=${2:?ROOT is missing}
umask 022

name=$("$here/stage.sh" "$1" "$root/usr")
# For `mount -t ashlar`.
mkdir "$root/usr/sbin"
ln -s ../bin/ashlar "$root/usr/sbin/mount.ashlar"
[ "$name" != ashlar ] || install -D -m 0644 -t "$root/usr/lib/systemd/system" "$here"/systemd/*.service
echo "$name"

#!/usr/bin/env bash
# deb.sh BINARY DIRECTORY: makes the Debian package `ashlar`, or `ashlar-client` of a binary without servers, and prints its path. If
# BINARY.debug exists, it also makes a package of that.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=${1:?BINARY is missing}
out=${2:?DIRECTORY is missing}
umask 022

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
stage=$work/program
name=$("$here/stage-system.sh" "$binary" "$stage")
version=$("$binary" --version | cut -d' ' -f2)
architecture=$(dpkg --print-architecture)

# build NAME STAGE: packs a directory, with the further control fields on standard input.
build() {
    local package=$out/$1_${version}_$architecture.deb
    mkdir -p "$2/DEBIAN" "$out"
    {
        printf '%s\n' "Package: $1" "Version: $version" "Architecture: $architecture" "Maintainer: The Ashlar authors <ashlar@localhost>" \
            "Priority: optional" "Installed-Size: $(du -sk --exclude=DEBIAN "$2" | cut -f1)"
        cat
    } >"$2/DEBIAN/control"
    (cd "$2" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$2/DEBIAN/md5sums"
    dpkg-deb --root-owner-group --build "$2" "$package" >/dev/null
    echo "$package"
}

mkdir "$stage/DEBIAN"
install -m 0644 "$here/debian/copyright" "$stage/usr/share/doc/$name/"
# check-program.sh allows no more, and libc6 brings libgcc. dpkg-shlibdeps would demand the version of this machine.
libraries='libc6 (>= 2.28)'

if [ "$name" = ashlar ]; then
    install -m 0755 "$here"/hooks/{postinst,prerm,postrm} "$stage/DEBIAN/"
    build "$name" "$stage" <<CONTROL
Section: admin
Depends: $libraries, passwd
Recommends: fuse3, libgssapi-krb5-2
Provides: ashlar-client (= $version)
Conflicts: ashlar-client
Replaces: ashlar-client
Description: distributed file and object store
 Raft-replicated namenodes keep one namespace over checksummed, replicated
 blocks on datanodes. This package has all servers and all client commands.
CONTROL
else
    build "$name" "$stage" <<CONTROL
Section: admin
Depends: $libraries
Recommends: fuse3
Description: distributed file and object store (client)
 The commands that use and administer an Ashlar cluster, its FUSE mount and
 its NBD server, without the servers of the cluster.
CONTROL
fi

[ -e "$binary.debug" ] || exit 0
install -D -m 0644 "$binary.debug" "$work/symbols/usr/lib/debug/usr/bin/ashlar.debug"
build "$name-dbgsym" "$work/symbols" <<CONTROL
Section: debug
Depends: $name (= $version)
Conflicts: $([ "$name" = ashlar ] && echo ashlar-client-dbgsym || echo ashlar-dbgsym)
Description: debug information of $name
 Lets gdb, perf and addr2line name the functions and lines of the program.
CONTROL

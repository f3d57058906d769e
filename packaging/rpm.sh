#!/usr/bin/env bash
# rpm.sh BINARY DIRECTORY [RPMBUILD_ARGUMENT...]: makes the RPM `ashlar`, or `ashlar-client` of a binary without servers, and prints its path.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=${1:?BINARY is missing}
out=${2:?DIRECTORY is missing}
umask 022
"$here/../scripts/packages.sh" rpm >&2

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
name=$("$here/stage-system.sh" "$binary" "$work/stage")
# The directory that zsh searches on these systems.
mv "$work"/stage/usr/share/zsh/{vendor-completions,site-functions}
# A hyphen, as in 1.0.0-rc1, would end the version. A tilde also sorts before the release.
version=$("$binary" --version | cut -d' ' -f2 | tr - '~')

# RHEL 8 reads xz in all its releases. The program is stripped already.
settings=("_topdir $work" "_dbpath $work/database" "_binary_payload w6T0.xzdio" "_build_id_links none" "__os_install_post %{nil}" "_buildhost localhost"
    "package_name $name" "package_version $version" "package_release 1" "stage $work/stage" "hooks $here/hooks")
rpmbuild -bb --quiet "${settings[@]/#/--define=}" "${@:3}" "$here/ashlar.spec" >&2
package=$(echo "$work"/RPMS/*/*.rpm)
mkdir -p "$out"
mv "$package" "$out/"
echo "$out/${package##*/}"

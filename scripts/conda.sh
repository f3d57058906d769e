#!/usr/bin/env bash
# conda.sh DIRECTORY PACKAGE...: installs packages of conda-forge into a new directory, given as an absolute path. If micromamba is missing,
# it first installs that in ~/.cache/ashlar/tools/bin.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

release=https://github.com/mamba-org/micromamba-releases/releases/download/2.9.0-0

if ! command -v micromamba >/dev/null; then
    case $(uname -m) in
    x86_64) platform=linux-64 checksum=366cd9cd8be14df1ab8ed50352a82111082a36686b2d389fdb79a92c3fafb3e3 ;;
    aarch64) platform=linux-aarch64 checksum=9f93b974adcb4d166996af969b6cd371287d1a3e52733704727884d9b74cb7a7 ;;
    *)
        echo "micromamba has no pinned checksum for $(uname -m); install it yourself" >&2
        exit 1
        ;;
    esac
    echo "installing micromamba"
    mkdir -p "$ashlar_cache/tools/bin"
    download=$(mktemp "$ashlar_cache/tools/micromamba.XXXXXX")
    trap 'rm -f "$download"' EXIT
    curl --fail --silent --show-error --location --connect-timeout 20 --output "$download" "$release/micromamba-$platform"
    if ! sha256sum --check --status <<<"$checksum  $download"; then
        echo "$release/micromamba-$platform does not have the checksum $checksum" >&2
        exit 1
    fi
    install "$download" "$ashlar_cache/tools/bin/micromamba"
fi
micromamba create --quiet --yes --prefix "$1" --override-channels --channel conda-forge "${@:2}" >/dev/null

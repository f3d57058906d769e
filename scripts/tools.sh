#!/usr/bin/env bash
# tools.sh NAME...: installs the programs that checks and tests run, unless they are installed. Debian packages are installed on the
# machine, everything else in ~/.cache/ashlar/tools. Each NAME is a function below, without its prefix.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

tools=$ashlar_cache/tools
mkdir -p "$tools/bin" "$tools/installed"

# once COMMAND...: runs the command unless it has succeeded before with the same arguments.
once() {
    local stamp
    stamp=$tools/installed/$2-$(cksum <<<"$*" | cut -d' ' -f1)
    [ ! -e "$stamp" ] || return 0
    echo "installing $2"
    # A checkout with another version replaces the same files.
    rm -f "$tools/installed/$2"-[0-9]*
    "$@" && touch "$stamp"
}

# from_crates NAME VERSION [OPT_LEVEL]: optimizes only the crate itself, and only if asked: that takes longer than many runs of a tool.
from_crates() {
    # A crate may have a profile that optimizes its dependencies even with --debug.
    CARGO_TARGET_DIR=$tools/target CARGO_INCREMENTAL=0 cargo install --debug --force --locked --quiet --root "$tools" "$1@$2" \
        --config 'profile.dev.package."*".opt-level=0' --config profile.dev.debug=false --config "profile.dev.opt-level=${3:-0}"
}

# from_conda NAME VERSION: takes conda-forge's build of a crate where possible, and compiles the crate elsewhere.
from_conda() {
    rm -rf "$tools/conda/$1" "${tools:?}/bin/$1"
    if command -v micromamba >/dev/null &&
        micromamba create --quiet --yes --prefix "$tools/conda/$1" --override-channels --channel conda-forge "$1=$2" >/dev/null; then
        ln -s "../conda/$1/bin/$1" "$tools/bin/"
    else
        from_crates "$@"
    fi
}

# from_pypi DIRECTORY PACKAGE...
from_pypi() {
    python3 -m venv --clear "$tools/$1" && "$tools/$1/bin/pip" install --quiet --disable-pip-version-check "${@:2}"
}

# from_npm DIRECTORY PACKAGE...
from_npm() {
    npm install --silent --no-audit --no-fund --prefix "$tools/$1" "${@:2}"
}

# from_debian DIRECTORY PACKAGE...: unpacks packages without installing them, with package lists of its own so that it needs no root.
from_debian() {
    local apt=(apt-get -qq -o "Dir::State::Lists=$tools/$1/lists" -o "Dir::Cache=$tools/$1/cache" -o APT::Sandbox::User=root)
    rm -rf "${tools:?}/$1"
    mkdir -p "$tools/$1"/{lists/partial,cache}
    (cd "$tools/$1" && "${apt[@]}" update && "${apt[@]}" download "${@:2}" &&
        for package in *.deb; do dpkg -x "$package" .; done && rm -r ./*.deb lists cache)
}

# optional COMMAND...: for programs whose tests report that they are skipped without them.
optional() { "$@" || echo "warning: this failed, so some checks will be skipped: $*" >&2; }

install_node() { command -v npm >/dev/null || optional scripts/packages.sh npm; }

install_lint() {
    scripts/packages.sh python3-venv shellcheck
    install_node
    optional once from_pypi lint ruff==0.17.8 mypy==2.5.0
    optional once from_npm typescript typescript@5.9.3
}

install_deny() { once from_conda cargo-deny 0.19.0; }

install_semver() {
    scripts/packages.sh zstd
    once from_crates cargo-semver-checks 0.51.0
}

install_nextest() {
    # For scripts/isolate.sh.
    scripts/packages.sh iproute2
    once from_conda cargo-nextest 0.9.132
}

# Disks that fail, networks, the commands of the manual and the data of releases.
install_cluster() {
    scripts/packages.sh acl e2fsprogs mount nftables openssl procps python3-venv strace zstd
    optional once from_pypi s3-clients boto3==1.44.5 awscli==1.46.3 trustme==1.2.1
}

install_mount() {
    # These tests need root.
    [ "$(id -u)" -eq 0 ] || return 0
    optional scripts/packages.sh postgresql rsync vim
    # It runs for a fixed time, so its speed decides how much it tests.
    once from_crates fsx 0.3.2 2
    once from_crates pjdfstest 0.2.2
}

install_s3() {
    install_node
    optional once from_pypi s3-matrix boto3==1.44.5 minio==7.2.20 s3cmd==2.4.0 pyarrow==26.0.1 polars==2.1.0 obstore==0.12.1 \
        deltalake==1.6.6 duckdb==1.5.5 duckdb-extension-httpfs==1.5.5 trustme==1.2.1
    optional once from_npm s3-node @aws-sdk/client-s3@3.1169.0 @aws-sdk/lib-storage@3.1169.0
    # s3fs is linked to the older libfuse.
    optional once from_debian s3-debian rclone restic s3fs libfuse2
}

install_web() { optional scripts/packages.sh chromium chromium-driver fonts-dejavu-core; }

for name in "$@"; do "install_$name"; done

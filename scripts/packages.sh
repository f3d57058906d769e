#!/usr/bin/env bash
# packages.sh PACKAGE...: installs the Debian packages that are missing, with sudo unless run by root.
set -euo pipefail

# Unattended upgrades can hold the lock for a long time on a new machine.
lock_timeout=1800

missing=()
for package in "$@"; do
    [ "$(dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
done
[ ${#missing[@]} -ne 0 ] || exit 0

as_root=()
if [ "$(id -u)" -ne 0 ]; then
    if ! command -v sudo >/dev/null; then
        echo "packages are missing, and there is no sudo; run as root: apt-get install --no-install-recommends ${missing[*]}" >&2
        exit 1
    fi
    as_root=(sudo)
fi

# Waits for other users of apt and dpkg. The option DPkg::Lock::Timeout does not cover the locks of the lists and of the downloads.
apt_get() {
    local output deadline=$((SECONDS + lock_timeout)) announced=
    until output=$("${as_root[@]}" env LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get -y -qq "$@" 2>&1); do
        if [[ $output != *"Could not get lock"* ]] || [ "$SECONDS" -ge "$deadline" ]; then
            echo "$output" >&2
            return 1
        fi
        [ -n "$announced" ] || echo "waiting for another package manager: $(grep -m1 -o 'Could not get lock.*' <<<"$output")"
        announced=1
        sleep 2
    done
}

echo "installing ${missing[*]}"
apt_get update
apt_get install --no-install-recommends "${missing[@]}"

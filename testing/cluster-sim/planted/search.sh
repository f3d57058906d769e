#!/usr/bin/env bash
# search.sh FIRST_SEED [NAME...]: prints the number of seeds that it takes to find each planted fault, or the named ones.
# Fails if one stays hidden.
set -euo pipefail
cd "$(dirname "$0")"

first=${1:?FIRST_SEED is missing}
max_seeds=500
names=("${@:2}")
[ $# -gt 1 ] || mapfile -t names < <(basename --suffix .patch -- *.patch)
program=$(./build.sh)
exec "$program" --seeds "$first..$((first + max_seeds))" --planted "${names[@]}"

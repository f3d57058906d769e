#!/usr/bin/env bash
# release.sh TAG: checks that the checkout is the release of that tag, tests it, and leaves its files and its notes in dist/. Needs root.
set -euo pipefail
cd "$(dirname "$0")/.."

refuse() {
    echo "$1; see \"Make a release\" in CONTRIBUTING.md" >&2
    exit 1
}

tag=${1:?TAG is missing}
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)
[ "$tag" = "v$version" ] || refuse "the tag is $tag, but Cargo.toml has version $version"
[ "$(git rev-parse --quiet --verify "refs/tags/$tag^{commit}")" = "$(git rev-parse HEAD)" ] || refuse "$tag does not name the current commit"
[ -z "$(git status --porcelain)" ] || refuse "the checkout has changes that are not committed"
grep -qxF "appVersion: $version" packaging/helm/ashlar/Chart.yaml || refuse "the appVersion of the Helm chart is not $version"
notes=$(awk -v version="$version" '/^## / { is_current = $0 == "## " version; next } is_current' CHANGELOG.md)
[ -n "$notes" ] || refuse "CHANGELOG.md has no section \"$version\", or still calls it unreleased"

make --no-print-directory test-all dist test-dist
echo "$notes" >dist/NOTES.md
echo "the files of $tag are in dist/"

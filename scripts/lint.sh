#!/usr/bin/env bash
# Checks the project's shell, Python and JavaScript. `scripts/tools.sh lint` installs the checkers.
set -euo pipefail
cd "$(dirname "$0")/.."

files() { git ls-files --cached --others --exclude-standard -- "$@"; }
mapfile -t shell < <(files '*.sh' 'packaging/hooks/*')
mapfile -t python < <(files '*.py')
# pytest's files have no types, and the Python package is checked by its own tests, where its dependencies are installed.
mapfile -t typed < <(files '*.py' ':!*/test_*.py' ':!*/conftest.py' ':!bindings/python')
mapfile -t javascript < <(files '*.js')

python3 testing/harness/check_imports.py
shellcheck "${shell[@]}"

tools=$HOME/.cache/ashlar/tools
if [ ! -x "$tools/lint/bin/mypy" ]; then
    echo "SKIPPED: checks of Python and JavaScript: mypy is missing; run scripts/tools.sh lint" >&2
    exit 0
fi
"$tools/lint/bin/ruff" check --quiet "${python[@]}"
# Packages of S3 clients and browsers have no types, or are not installed here. Many a call is made for its effect alone.
# As a namespace package, testing/nbd would hide the bindings of libnbd.
MYPYPATH=integration-tests/tests/mount/probes "$tools/lint/bin/mypy" --cache-dir "$tools/lint/cache" --no-error-summary --no-namespace-packages \
    --ignore-missing-imports --check-untyped-defs --no-strict-optional --disable-error-code func-returns-value "${typed[@]}"

tsc=$tools/typescript/node_modules/.bin/tsc
if [ ! -x "$tsc" ]; then
    echo "SKIPPED: checks of JavaScript: tsc is missing; run scripts/tools.sh lint" >&2
    exit 0
fi
"$tsc" --checkJs --noEmit --strict false --target es2022 --lib es2022,dom,dom.iterable "${javascript[@]}"

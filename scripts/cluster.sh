# shellcheck shell=bash
# Sourced by scripts that try a cluster with other programs. ASHLAR names the binary. Sets $ashlar, $tools (see tools.sh)
# and $dir, a temporary directory. What is started ends with the script, the last one first. With ASHLAR_TEST_CODED=1, the cluster has four
# datanodes and codes every block at once with 2+2, and a script that gets no stripe fails. With ASHLAR_TEST_ENCRYPTED=1, its root directory has the
# encryption key `test`.

ashlar=${ASHLAR:?the path of the ashlar binary}
tools=$HOME/.cache/ashlar/tools
# The tested releases of Hadoop, Hive and HBase call an API that Java 24 removed: docs/decisions/0149-versions.md
for jdk in /usr/lib/jvm/java-17-openjdk-*; do
    [ ! -x "$jdk/bin/java" ] || export JAVA_HOME=$jdk PATH=$jdk/bin:$PATH
done
dir=$(mktemp -d)
started_pids=()
end_all() {
    local at
    for ((at = ${#started_pids[@]} - 1; at >= 0; at--)); do
        { kill "${started_pids[at]}" && wait "${started_pids[at]}"; } 2>/dev/null || true
    done
    local stripes=
    [ -z "${ASHLAR_TEST_CODED:-}" ] || stripes=$(grep -rhs --include='*.log' 'stripe committed' "$dir" | wc -l) || true
    rm -rf "$dir"
    [ -z "$stripes" ] || echo "$stripes stripes were committed"
    [ "$stripes" != 0 ] || exit 1
}
trap end_all EXIT

# skip WHAT REASON: ends the script successfully, and reports that it tested nothing. See steps.sh.
skip() {
    echo "SKIPPED: $1: $2" >&2
    exit 0
}

# need_tool FILE GROUP WHAT: skips WHAT unless the file, which `tools.sh GROUP` installs below $tools, exists.
need_tool() { [ -e "$tools/$1" ] || skip "$3" "$1 is missing; run scripts/tools.sh $2"; }

# unpack_wheel: makes the Python package importable for with_harness. Its wheel is in ASHLAR_WHEELS, or in wheel/ beside the binary.
wheels=${ASHLAR_WHEELS:-$(dirname "$ashlar")/wheel}
unpack_wheel() { python3 -m zipfile --extract "$wheels"/ashlar_fs-*.whl "$dir/site"; }

# with_harness COMMAND..: runs a command whose Python can import testing/harness, and whose temporary files end with the script.
checkout=$PWD
with_harness() {
    # Other users reach mounts through this directory.
    chmod 0755 "$dir"
    ASHLAR=$ashlar TMPDIR=$dir PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$dir/site:$checkout/testing "${launcher[@]}" "$@"
}
# A script can set this to a command that precedes that of with_harness.
launcher=()

# run_pytest PYTHON ARGUMENT..: runs tests with the pytest of this interpreter.
run_pytest() { with_harness "$1" -m pytest -c "$checkout/testing/pytest.ini" --basetemp "$dir/pytest" "${@:2}"; }

# until_line TEXT FILE PID: waits until the process has printed it.
until_line() {
    for _ in $(seq 1800); do
        grep -qs "$1" "$2" && return
        kill -0 "$3" 2>/dev/null || break
        sleep 0.1
    done
    echo "no line \"$1\" came:" >&2
    cat "$2" >&2
    exit 1
}

[ -z "${ASHLAR_TEST_CODED:-}" ] || export ASHLAR_NAMENODE__CODING_INTERVAL=50ms ASHLAR_NAMENODE__STRIPE_DEAD_AGE=1s

# start_cluster [ARGUMENTS OF quickstart]: --datanodes is the last one.
start_cluster() {
    if [ -n "${ASHLAR_TEST_CODED:-}" ]; then
        [ "${*: -2:1}" != --datanodes ] || set -- "${@:1:$#-2}"
        set -- "$@" --datanodes 4
    fi
    if [ -n "${ASHLAR_TEST_ENCRYPTED:-}" ]; then
        [ -e "$dir/master.key" ] || (umask 077 && od -An -vtx1 -N32 /dev/urandom | tr -d ' \n' >"$dir/master.key")
        set -- "$@" --master-key-file "$dir/master.key"
    fi
    # Two ports for each of up to eight nodes.
    testing/harness/ports.py 16 "$ashlar" quickstart --dir "$dir/cluster" "$@" >"$dir/out" 2>&1 &
    started_pids+=($!)
    until_line 'ashlar is ready' "$dir/out" $!
    export ASHLAR_CONFIG=$dir/cluster/client.toml
    [ -z "${ASHLAR_TEST_CODED:-}" ] || "$ashlar" admin class set STANDARD any:2+2 >/dev/null
    if [ -n "${ASHLAR_TEST_ENCRYPTED:-}" ]; then
        "$ashlar" admin encryption create test --allow-everyone >/dev/null
        "$ashlar" admin policy set key test --path / >/dev/null
    fi
}

# start_s3_cluster: as start_cluster, with a gateway. Sets the environment of S3 clients.
start_s3_cluster() {
    start_cluster --s3 127.0.0.1:0
    # shellcheck source=/dev/null
    . "$dir/cluster/s3.env"
    export AWS_EC2_METADATA_DISABLED=true
}

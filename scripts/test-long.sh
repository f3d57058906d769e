#!/usr/bin/env bash
# Searches for faults for hours: `make test-long`. LONG_SECONDS scales the searches; the default of 3600 gives about nine hours.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh
. scripts/steps.sh

seconds=${LONG_SECONDS:-3600}
workspace=(--workspace --locked --quiet)
sim=(--locked --quiet -p sim --config .cargo/tested.toml)
export ASHLAR=$CARGO_TARGET_DIR/tested/ashlar

# search VARIABLE=VALUE BINARY FILTER: runs the tests of an integration test binary with a setting that extends them.
search() { env "$1" cargo test "${workspace[@]}" --test "$2" -- --nocapture "$3"; }

# Each seed makes another cluster, and a run continues with the next seeds.
search_operations() {
    local run
    for run in 0 1 2 3 4 5; do
        ASHLAR_THRASHER_SEED=$((first_seed + 100 * run)) search "ASHLAR_THRASHER_SECONDS=$((seconds / 6))" operator_thrasher "" || return
    done
}

# The optimized build, with no planted fault switched on.
simulate_clusters() {
    local program
    program=$(testing/cluster-sim/planted/build.sh) && "$program" "$@"
}

# CI runs only the program of the newest release beside this version.
test_release() {
    scripts/released.sh "$1" &&
        ASHLAR_TEST_RELEASE=$1 cargo nextest run --workspace --locked --tests -E 'test(/_beside_release$/)'
}

step "tools" scripts/tools.sh nextest cluster mount exports hdfs_programs hdfs_warehouse packaging thrasher encryption keycloak
step "build" scripts/binary.sh
step "last release" scripts/released.sh "$(<integration-tests/released/NEWEST)"
[ "$step_status" -eq 0 ] || finish_steps

for release in integration-tests/released/*/; do
    commit=$(basename "$release")
    [ "$commit" = "$(<integration-tests/released/NEWEST)" ] || step "release $commit" test_release "$commit"
done

# Another range of seeds in each run. A failure prints its seed.
first_seed=$((RANDOM * 65536))
export ASHLAR_TEST_SEED=$first_seed
step "property tests" env "PROPTEST_RNG_SEED=$first_seed" cargo test "${workspace[@]}" --lib --no-fail-fast
step "thrasher" search "ASHLAR_THRASHER_SECONDS=$seconds" thrasher ""
ASHLAR_DATANODE__MAX_CONNECTIONS=16 step "thrasher, few connections" search "ASHLAR_THRASHER_SECONDS=$((seconds / 6))" thrasher ""
step "operator thrasher" search_operations
# A shorter run may miss a rare pair.
pairs=()
[ "$seconds" -lt 3600 ] || pairs=(--all-pairs)
step "wheel" scripts/wheel.sh "$CARGO_TARGET_DIR/tested/wheel"
step "interface thrasher" scripts/isolate.sh testing/interfaces/run.sh --seed "$first_seed" --seconds "$seconds" "${pairs[@]}"
# All thrashers mix encrypted and plaintext data. In this further run, every trial is encrypted and coded.
step "interface thrasher, encrypted and coded" scripts/isolate.sh testing/interfaces/run.sh --seed "$first_seed" --seconds "$seconds" \
    --also encryption coding
ASHLAR_TEST_SEED=$first_seed KEY_SEARCH_SECONDS=$seconds step "search of keys" scripts/isolate.sh testing/encryption/run.sh search
step "simulation" cargo run "${sim[@]}" -- --seeds "$first_seed..$((first_seed + 3 * seconds))"
# A shorter run may miss a rare event.
reach=()
[ "$seconds" -lt 3600 ] || reach=(--require-reach)
step "cluster simulation" simulate_clusters --seeds "$first_seed..$((first_seed + seconds * 5 / 18))" "${reach[@]}"
step "cluster simulation, planted faults" testing/cluster-sim/planted/search.sh "$first_seed"
step "linearizability" search "ASHLAR_LINEARIZABLE_SECONDS=$((seconds / 6))" cluster history_is_linearizable_under_leader_faults
step "last copies" search "ASHLAR_LAST_COPIES_SECONDS=$((seconds / 6))" cluster every_chunk_on_a_returning_disk
step "disk errors" search "ASHLAR_DISK_ERRORS_SECONDS=$((seconds / 6))" cluster nothing_is_lost_when_disk_errors_end
step "bursts" search "ASHLAR_BURSTS_SECONDS=$((seconds / 6))" limits every_request_of_a_burst_succeeds
step "bursts of every operation" search "ASHLAR_BURSTS_SECONDS=$((seconds / 6))" limits every_kind_of_operation
step "deferred changes" search "ASHLAR_DEFERRED_HISTORIES=$seconds" cluster deferred_changes_match_committed_changes
step "large limits" cargo test "${workspace[@]}" --test limits -- --ignored
step "mount against a local disk" search "ASHLAR_DIFFERENTIAL_SECONDS=$((seconds / 6))" mount differential::
step "reopened listings" search ASHLAR_LISTED_NAMES=100000 mount reopened_listing_is_linear
for mode in close fsync; do
    step "fsx, durability=$mode" env ASHLAR_MOUNT_DURABILITY=$mode "ASHLAR_FSX_SECONDS=$((seconds / 6))" testing/mount/fsx.sh
    step "programs, durability=$mode" env ASHLAR_MOUNT_DURABILITY=$mode ASHLAR_LONG=1 testing/mount/mount-programs.sh
    step "PostgreSQL, durability=$mode" env ASHLAR_MOUNT_DURABILITY=$mode scripts/isolate.sh testing/mount/postgres-faults.sh --seconds $((seconds / 6))
done
for suite in reference comparison migration corrupt_files old_clients mapreduce spark hbase flink hive; do
    step "hdfs, $suite" scripts/isolate.sh testing/hdfs/run.sh $suite
done
for suite in mount/fsx.sh mount/mount-programs.sh "s3/run.sh clients" "s3/run.sh matrix" "hdfs/run.sh contract"; do
    read -ra command <<<"testing/$suite"
    step "coded data, $suite" env ASHLAR_TEST_CODED=1 scripts/isolate.sh "${command[@]}"
    step "encrypted and coded data, $suite" env ASHLAR_TEST_CODED=1 ASHLAR_TEST_ENCRYPTED=1 scripts/isolate.sh "${command[@]}"
done
# Its files are too small for a stripe.
step "encrypted data, mount/pjdfstest.sh" env ASHLAR_TEST_ENCRYPTED=1 scripts/isolate.sh testing/mount/pjdfstest.sh
for suite in fsx mount-programs; do
    step "encrypted data, $suite, durability=fsync" env ASHLAR_TEST_ENCRYPTED=1 ASHLAR_MOUNT_DURABILITY=fsync scripts/isolate.sh testing/mount/$suite.sh
done
for suite in kubelet_long kubelet_upgrade kubelet_sign_on; do step "Kubernetes, $suite" scripts/isolate.sh testing/install/run.sh $suite -s; done
step "Kubernetes, upgrade from 0.3.0" env ASHLAR_TEST_RELEASE=daa8924 scripts/isolate.sh testing/install/run.sh kubelet_upgrade -s
for suite in keycloak engines sts_rates rates directory_scale; do step "sign-on, $suite" scripts/isolate.sh testing/sign-on/run.sh $suite -s; done
step "sign-on, histories of companies" env "ASHLAR_ACCOUNTS_SECONDS=$((seconds / 6))" scripts/isolate.sh testing/sign-on/run.sh company_search
step "sign-on, lives of accounts" env "ASHLAR_ACCOUNTS_SECONDS=$((seconds / 6))" scripts/isolate.sh testing/sign-on/run.sh account_search
step "NFS and SMB, large listings" env ASHLAR_EXPORTS_NAMES=20000 scripts/isolate.sh testing/exports/run.sh -k listing
step "cookbook" testing/cookbook/run.sh
step "all packages" make --no-print-directory dist
step "their installation" make --no-print-directory test-dist
if [ "$(uname -m)" = x86_64 ]; then
    step "packages for arm64" make --no-print-directory dist-arm64
    step "arm64 in an emulator" make --no-print-directory test-arm64
fi
step "fuzzing" env "FUZZ_SECONDS=$seconds" testing/fuzz/run.sh
finish_steps

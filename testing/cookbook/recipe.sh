#!/usr/bin/env bash
# recipe.sh RECIPE: runs one recipe of docs/cookbook.md on a new cluster. run.sh installs its programs and isolates it.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/mounted.sh

recipe=${1:?the name of a recipe}
installed=$tools/cookbook-$recipe
[[ $recipe != @(pytorch|transformers) ]] || installed=$tools/torch
work=$dir/work
mkdir "$dir/bin" "$dir/home" "$dir/tmp" "$work"
ln -s "$(realpath "$ashlar")" "$dir/bin/ashlar"
# The names that the page gives to `ashlar quickstart`.
ln -s "$dir/cluster" "$work/demo"
ln -s "$point" "$work/mnt"

# The whole environment of the recipe, so that it sees none of the caller's credentials, proxies or configuration files.
environment=(
    "PATH=$dir/bin:$installed/bin:$installed/usr/bin:/usr/sbin:/usr/bin:/bin" "HOME=$dir/home" "TMPDIR=$dir/tmp" LANG=C.UTF-8
    AWS_EC2_METADATA_DISABLED=true "JAVA_TOOL_OPTIONS=-Djava.io.tmpdir=$dir/tmp -Duser.home=$dir/home"
)

# launcher NAME COMMAND: defines a command for the recipe. Maven has the jars of Hadoop and Kafka, but not their start scripts.
launcher() {
    printf '#!/bin/sh\n%s "$@"\n' "$2" >"$dir/bin/$1"
    chmod +x "$dir/bin/$1"
}

needs_isolation() { [ -n "${ASHLAR_ISOLATED:-}" ] || skip "the recipe $recipe" "it needs root, and a network namespace"; }

# $stored is a file that the recipe must leave in the cluster: its output alone does not prove where it wrote.
needs_mount=
case $recipe in
spark)
    environment+=("SPARK_DIST_CLASSPATH=$tools/cookbook-s3a/jars/*" SPARK_LOCAL_IP=127.0.0.1)
    stored=/s3/lake/spark/sales/year=2026/'*.parquet'
    ;;
hadoop)
    classes="\$HADOOP_CONF_DIR:$installed/jars/*:$tools/cookbook-s3a/jars/*"
    launcher hadoop "[ \"\$1\" = fs ] && shift && exec java -cp \"$classes\" org.apache.hadoop.fs.FsShell"
    stored=/s3/lake/hadoop/done/greeting.txt
    ;;
kafka)
    needs_mount=1
    java="exec java -Xmx1g -cp '$installed/jars/*'"
    launcher kafka-storage.sh "$java kafka.tools.StorageTool"
    launcher kafka-server-start.sh "$java kafka.Kafka"
    launcher kafka-topics.sh "$java org.apache.kafka.tools.TopicCommand"
    launcher kafka-console-producer.sh "$java org.apache.kafka.tools.ConsoleProducer"
    launcher kafka-console-consumer.sh "$java org.apache.kafka.tools.consumer.ConsoleConsumer"
    stored=/kafka/events-0/00000000000000000000.log
    ;;
duckdb) stored=/s3/lake/duckdb/sales/year=2026/data_0.parquet ;;
pyarrow) stored=/s3/lake/pyarrow/sales/year=2026/part-0.parquet ;;
rclone) stored=/s3/lake/rclone/2026/02.txt ;;
pytorch)
    needs_mount=1
    "$installed/bin/pip" install --quiet --disable-pip-version-check --no-index --no-deps --force-reinstall "$wheels"/ashlar_fs-*.whl
    environment+=(GLOO_SOCKET_IFNAME=lo)
    stored=/s3/lake/checkpoints/s3/.metadata
    ;;
transformers)
    needs_mount=1
    environment+=(HF_ENDPOINT=http://127.0.0.1:8000 MODEL=example/tiny)
    stored=/huggingface/models--example--tiny/refs/main
    ;;
restic)
    needs_mount=1
    environment+=("RESTIC_REPOSITORY=$dir/repository" RESTIC_PASSWORD=test)
    stored=/restored/plans/2027.txt
    ;;
zones)
    needs_isolation
    # The names of its network namespaces end with the test.
    mount -t tmpfs run /run
    stored=
    ;;
*)
    echo "the recipe $recipe has no case in $0" >&2
    exit 2
    ;;
esac

if [ -n "$needs_mount" ]; then
    may_mount "the recipe $recipe"
    needs_isolation
    start_mounted --s3 127.0.0.1:0
else
    start_s3_cluster
fi
if [ "$recipe" = transformers ]; then
    "$installed/bin/python" testing/cookbook/model_hub.py example/tiny "$dir/model" 8000 >"$work/hub.log" 2>&1 &
    started_pids+=($!)
    until_line serving "$work/hub.log" $!
fi

python3 testing/cookbook/cookbook_page.py run "$recipe" "$work" "${environment[@]}"

[ -z "$mounted" ] || finish_mounted
if [ -n "$stored" ]; then
    "$ashlar" fs cat "$stored" >"$dir/stored"
    [ -s "$dir/stored" ] || { echo "$stored is empty" >&2; exit 1; }
fi
if [ "$recipe" = transformers ] && [ "$(grep -c 'GET .*/model.safetensors' "$work/hub.log")" != 1 ]; then
    echo "the weights were not downloaded exactly once:" | cat - "$work/hub.log" >&2
    exit 1
fi
echo "ok      $recipe"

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
    if scripts/conda.sh "$tools/conda/$1" "$1=$2"; then
        ln -s "../conda/$1/bin/$1" "$tools/bin/"
    else
        from_crates "$@"
    fi
}

# conda_environment DIRECTORY PACKAGE...
conda_environment() {
    rm -rf "${tools:?}/$1"
    scripts/conda.sh "$tools/$1" "${@:2}"
}

# from_pypi DIRECTORY PACKAGE...
from_pypi() {
    python3 -m venv --clear "$tools/$1" && "$tools/$1/bin/pip" install --quiet --disable-pip-version-check "${@:2}"
}

# from_pypi_with_debian DIRECTORY PACKAGE...: as from_pypi, with Debian's interpreter and its modules.
from_pypi_with_debian() {
    /usr/bin/python3 -m venv --clear --system-site-packages "$tools/$1" &&
        "$tools/$1/bin/pip" install --quiet --disable-pip-version-check "${@:2}"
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

# from_maven DIRECTORY GROUP:ARTIFACT:VERSION[:CLASSIFIER[:TYPE]]...: collects the jars, with those that they need at run time, in DIRECTORY/jars.
from_maven() {
    local coordinates group artifact version classifier type
    rm -rf "${tools:?}/$1"
    mkdir -p "$tools/$1"
    {
        echo '<project><modelVersion>4.0.0</modelVersion>'
        echo "<groupId>ashlar</groupId><artifactId>$1</artifactId><version>0</version><dependencies>"
        for coordinates in "${@:2}"; do
            IFS=: read -r group artifact version classifier type <<<"$coordinates"
            echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version>"
            echo "${classifier:+<classifier>$classifier</classifier>}${type:+<type>$type</type>}</dependency>"
        done
        echo '</dependencies></project>'
    } >"$tools/$1/pom.xml"
    mvn --batch-mode --quiet --file "$tools/$1/pom.xml" -Dmaven.repo.local="$tools/maven" -DincludeScope=runtime \
        -DoutputDirectory="$tools/$1/jars" org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
}

# from_maven_archive DIRECTORY GROUP:ARTIFACT:VERSION: unpacks the tar archive of an artifact, without its top directory.
from_maven_archive() {
    rm -rf "${tools:?}/$1"
    mkdir -p "$tools/$1"
    (cd "$tools/$1" && mvn --batch-mode --quiet -Dmaven.repo.local="$tools/maven" -Dartifact="$2:tar.gz" -DoutputDirectory="$tools/$1" \
        org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy && tar --extract --strip-components=1 --file ./*.tar.gz && rm ./*.tar.gz)
}

# optional COMMAND...: for programs whose tests report that they are skipped without them.
optional() { "$@" || echo "SKIPPED: tests that need an optional tool: its installation failed: $*" >&2; }

install_node() { command -v npm >/dev/null || optional scripts/packages.sh npm; }

install_lint() {
    scripts/packages.sh python3-venv shellcheck
    install_node
    once from_pypi lint pytest==9.2.0 ruff==0.17.8 mypy==2.5.0
    optional once from_npm typescript typescript@7.1.2
}

install_plot() { once from_pypi plot matplotlib==3.11.2; }

install_deny() { once from_conda cargo-deny 0.19.0; }

install_semver() {
    scripts/packages.sh zstd
    once from_crates cargo-semver-checks 0.52.0
}

install_nextest() {
    # For scripts/isolate.sh and scripts/cluster.sh.
    scripts/packages.sh iproute2 python3
    # A unit test compares the erasure code with ISA-L.
    optional scripts/packages.sh libisal2
    once from_conda cargo-nextest 0.9.132
}

# Disks that fail, networks, the commands of the manual and the data of releases.
install_cluster() {
    scripts/packages.sh acl e2fsprogs fuse3 libnss-extrausers mount nftables openssl procps python3-venv rsync strace zstd
    # The quick start of the README uses this older version.
    optional scripts/packages.sh awscli
    optional once from_pypi s3-clients pytest==9.2.0 boto3==1.45.14 awscli==1.46.3 trustme==1.2.1
}

install_mount() {
    # These tests need root.
    [ "$(id -u)" -eq 0 ] || return 0
    optional scripts/packages.sh postgresql python3-pytest rsync vim
    # Unoptimized, it would take much of the time of its run.
    once from_crates fsx 0.3.2 2
    once from_crates pjdfstest 0.2.2
}

install_s3() {
    install_node
    optional once from_pypi s3-matrix pytest==9.2.0 boto3==1.45.14 minio==7.2.20 s3cmd==2.4.0 pyarrow==27.0.0 polars==2.2.0 obstore==0.12.1 \
        deltalake==1.8.0 duckdb==2.0.0 duckdb-extension-httpfs==2.0.0 trustme==1.2.1
    optional once from_npm s3-node @aws-sdk/client-s3@3.1203.0 @aws-sdk/lib-storage@3.1203.0
    # s3fs is linked to the older libfuse.
    optional once from_debian s3-debian rclone restic s3fs libfuse2
}

# The stores from which `ashlar import s3` copies.
install_s3_sources() {
    install_cluster
    optional once conda_environment s3-sources minio-server=2025.01.20.14.49.07 minio-client=2025.08.13.08.35.41 seaweedfs=4.18
}

# Applications that are written for MinIO, or whose manuals have settings for it. The registry is only unpacked, because its installation
# would start a service.
install_s3_applications() {
    scripts/packages.sh openjdk-17-jdk-headless maven python3-venv
    [ "$(id -u)" -ne 0 ] || optional scripts/packages.sh postgresql pgbackrest
    once from_pypi s3-applications pytest==9.2.0 'boto3[crt]==1.45.14' trustme==1.2.1
    once from_maven minio-java io.minio:minio:9.0.4 com.squareup.okhttp3:okhttp-jvm:5.5.1
    once from_debian registry docker-registry
    optional once conda_environment s3-programs s5cmd=2.3.0 opentofu=1.11.5
}

install_web() { optional scripts/packages.sh chromium chromium-driver fonts-dejavu-core python3-pytest; }

# Without `file`, nbdinfo prints uninitialized memory as the content of an export.
install_nbd() { optional scripts/packages.sh file libnbd-bin python3-libnbd python3-pytest qemu-utils; }

install_maturin() {
    scripts/packages.sh python3-venv
    once from_pypi maturin maturin==1.17.3
}

# compilers DIRECTORY ARCHITECTURE VERSION: a GCC for packages, with the oldest C library that these support.
compilers() {
    local platform=linux-${2/x86_64/64}
    once conda_environment "$1" "gxx_impl_$platform=$3" "sysroot_$platform=2.28"
    # Without the shared C++ library, the linker takes the static one.
    find "$tools/$1" -name libstdc++.so -delete
    # Programs would otherwise search this directory on the machines of users.
    sed -i 's/%{!static:-rpath [^}]*}//' "$tools/$1"/lib/gcc/*/*/specs
}

install_toolchain() { compilers toolchain "$(uname -m)" 16.2.0; }

# The cross compilers and an emulator. docs/decisions/0149-versions.md explains the version.
install_toolchain_arm64() {
    compilers toolchain-arm64 aarch64 15.2.0
    # The emulator takes all libraries from the system root.
    cp "$tools"/toolchain-arm64/lib/gcc/*/*/libgcc_s.so.1 "$tools"/toolchain-arm64/*/sysroot/lib64/
    rustup --quiet target add aarch64-unknown-linux-gnu
    scripts/packages.sh qemu-user
}

install_python_arm64() { CONDA_SUBDIR=linux-aarch64 once conda_environment python-arm64 python=3.15; }

install_actionlint() { once conda_environment actionlint actionlint=1.7.12; }

install_wheel() {
    install_maturin
    once from_pypi wheel auditwheel==6.8.2 wheel==0.48.0
}

# The tools that use the Python package. The tests install its wheel into an environment of their own.
install_python() {
    install_maturin
    once from_pypi python pytest==9.2.0 fsspec==2026.9.0 pandas==3.1.2 pyarrow==27.0.0 polars==2.2.0 duckdb==2.0.0 \
        'dask[dataframe]==2027.1.0' mypy==2.5.0 datasets==5.3.0 'pyiceberg[sql-sqlite]==0.12.0'
}

# The clients of the interface thrasher. Only Debian has the bindings of libnbd.
install_thrasher() {
    install_maturin
    scripts/packages.sh acl curl python3-cryptography python3-grpcio python3-libnbd python3-protobuf
    once from_pypi_with_debian thrasher pytest==9.2.0 fsspec==2026.9.0 boto3==1.45.14 hdfs-native==0.14.7
}

# The suites of single sign-on use the clients of the interface thrasher. The LDAP server is only unpacked, because its installation would
# start a service.
install_sign_on() {
    install_thrasher
    once from_debian slapd slapd ldap-utils libldap-2.5-0 libnss-wrapper libodbc2 libltdl7 libsasl2-2 libwrap0
}

# Samba runs in a system of its own, because its package would start a file server on this machine.
install_domain_controller() {
    [ "$(id -u)" -eq 0 ] || return 0
    scripts/packages.sh debootstrap
    optional once debian_root domain-controller samba samba-ad-provision samba-dsdb-modules samba-vfs-modules ldb-tools
}

# The suites of encryption use the same clients, and Vault as the key service.
install_encryption() {
    install_thrasher
    optional once conda_environment vault vault=2.0.1
}

# debian_root DIRECTORY PACKAGE...: a minimal Debian system, without package sources.
debian_root() {
    rm -rf "${tools:?}/$1"
    debootstrap --variant=minbase --include="$(IFS=,; echo "${*:2}")" bookworm "$tools/$1" >/dev/null
    rm "$tools/$1"/var/cache/apt/archives/*.deb "$tools/$1/etc/apt/sources.list"
}

# with_go ARGUMENT...: runs conda-forge's Go unless the machine has 1.26 or later. Debian 12 has 1.19.
with_go() {
    local go=go
    if ! go version 2>/dev/null | grep -qE ' go1\.(2[6-9]|[3-9][0-9])'; then
        once conda_environment go go-nocgo=1.26.3 >&2 || return
        go=$tools/go/bin/go
    fi
    CGO_ENABLED=0 GOBIN=$tools/bin "$go" "$@"
}

# go_program NAME MODULE@VERSION
go_program() { with_go install "$2"; }

# go_source MODULE@VERSION: prints the directory of its files.
go_source() { with_go mod download "$1" && with_go list -m -f '{{.Dir}}' "$1"; }

# csi_sidecars DIRECTORY PROVISIONER_VERSION SNAPSHOTTER_VERSION: builds their programs, and copies the definitions of the snapshot resources.
# `go install` refuses modules that replace dependencies, so all are built in a copy of the provisioner, whose libraries they then share.
csi_sidecars() {
    local snapshotter=github.com/kubernetes-csi/external-snapshotter provisioner client
    provisioner=$(go_source "github.com/kubernetes-csi/external-provisioner/v5@$2") || return
    client=$(go_source "$snapshotter/client/v8@$3") || return
    rm -rf "${tools:?}/$1"
    mkdir -p "$tools/$1/source"
    cp -r --no-preserve=mode "$provisioner"/{go.mod,go.sum,cmd,pkg} "$tools/$1/source/" &&
        cp -r --no-preserve=mode "$client/config/crd" "$tools/$1/" &&
        with_go -C "$tools/$1/source" mod edit "-require=$snapshotter/v8@$3" &&
        with_go -C "$tools/$1/source" build -mod=mod -buildvcs=false -gcflags='all=-N -l' -ldflags='-s -w' -o ../bin/ \
            ./cmd/csi-provisioner "$snapshotter"/v8/cmd/{csi-snapshotter,snapshot-controller}
}

install_packaging_tests() { scripts/packages.sh openssl python3-grpcio python3-protobuf python3-pytest python3-yaml; }

# A clean Debian with systemd, a container runtime, and the control plane of Kubernetes.
install_kubernetes() {
    install_packaging_tests
    scripts/packages.sh buildah debootstrap dpkg-dev python3-venv rpm runc systemd-container
    once from_pypi cyclonedx 'cyclonedx-python-lib[json-validation]==11.14.0'
    optional once debian_root debian systemd sudo curl fuse3 jq libgssapi-krb5-2 openssl rpm
    optional once conda_environment kubernetes kubernetes-{server,client}=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 docker-compose=5.5.1
}

install_csi() {
    install_packaging_tests
    optional once go_program csi-sanity github.com/kubernetes-csi/csi-test/v5/cmd/csi-sanity@v5.6.0
}

# A node with a real kubelet. The packages are only unpacked, because their installation would start a service.
install_kubelet() {
    install_kubernetes
    optional once conda_environment coredns coredns=1.8.4
    optional once from_debian containerd containerd containernetworking-plugins busybox-static
    optional once csi_sidecars csi-sidecars v5.2.0 v8.2.0
}

install_packaging() {
    # These tests need root.
    [ "$(id -u)" -eq 0 ] || return 0
    install_csi
    install_kubelet
}

# The NFS and SMB servers get a Debian system of their own: their packages start services and add accounts.
install_exports() {
    # These tests need root.
    [ "$(id -u)" -eq 0 ] || return 0
    scripts/packages.sh debootstrap libnfs13 python3-venv systemd-container
    optional once from_pypi exports pytest==9.2.0 smbprotocol==1.18.0
    optional once debian_root file-server systemd dbus nfs-ganesha nfs-ganesha-vfs samba samba-vfs-modules smbclient samba-testsuite
}

# A kernel that runs as a process, for its clients of NFS and SMB.
install_kernel_clients() {
    install_exports
    scripts/packages.sh kmod
    optional once from_debian user-mode-linux user-mode-linux
}

install_bench() {
    scripts/packages.sh curl git iproute2 libfuse3-3 postgresql
    install_s3_sources
    once from_debian moosefs moosefs-master moosefs-chunkserver moosefs-client
}

install_interfaces() {
    scripts/packages.sh fio libnbd-bin python3-venv qemu-utils
    once from_pypi interfaces fsspec==2026.9.0 s3fs==2026.9.0 pyarrow==27.0.0 numpy hdfs-native==0.14.7
}

install_java() { scripts/packages.sh openjdk-17-jre-headless maven; }

# Hadoop with its contract tests and a real HDFS, other clients of HDFS, and a Kerberos server.
install_hdfs() {
    local hadoop=org.apache.hadoop:hadoop
    scripts/packages.sh openjdk-17-jdk-headless maven python3-venv curl
    once from_maven hadoop $hadoop-{common,hdfs,hdfs-client,distcp,mapreduce-client-jobclient}:3.4.2 $hadoop-common:3.4.2:tests \
        junit:junit:4.13.2 org.assertj:assertj-core:3.12.2
    once from_pypi hdfs-python pytest==9.2.0 hdfs-native==0.14.7 hdfs==2.7.3 fsspec==2025.10.0
    once from_debian hdfs-debian hdfs-cli krb5-kdc krb5-admin-server krb5-user libkdb5-10 libkadm5srv-mit12 libkadm5clnt-mit12 libgssrpc4 \
        libverto1 libverto-libev1 libev4
}

# Programs that keep their data in HDFS.
install_hdfs_programs() {
    install_hdfs
    install_cookbook_spark
    once from_maven spark-tables io.delta:delta-spark_4.1_2.13:4.1.0 org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0
    # Iceberg needs a newer SDK of AWS than S3A has.
    once from_maven iceberg-aws org.apache.iceberg:iceberg-aws-bundle:1.12.0
    once from_maven hbase org.apache.hbase:hbase-server:2.6.4-hadoop3 org.slf4j:slf4j-reload4j:1.7.36
}

# Older clients of HDFS, and the engines of a warehouse. Flink runs with the jars of `install_hdfs`.
install_hdfs_warehouse() {
    install_hdfs
    once from_maven hadoop-2.10 org.apache.hadoop:hadoop-client:2.10.2
    once from_maven hadoop-3.3 org.apache.hadoop:hadoop-client:3.3.6
    once from_maven flink org.apache.flink:flink-{clients,connector-datagen,connector-files,hadoop-fs,streaming-java}:2.3.0
    # Only the archive has the schema of the metastore.
    once from_maven hive org.apache.hive:hive-{exec,metastore}:4.0.1 org.apache.hive:hive-standalone-metastore-server:4.0.1{,:bin:tar.gz} \
        org.apache.tez:tez-{dag,mapreduce,runtime-internals}:0.10.4 org.apache.hadoop:hadoop-{client,client-api,client-runtime,hdfs}:3.3.6
}

# The version must be that of the Hadoop client, and PySpark bundles one.
install_s3a() {
    install_java
    once from_maven cookbook-s3a org.apache.hadoop:hadoop-aws:3.4.2 software.amazon.awssdk:bundle:2.29.52
}

# Keycloak's archive, with a Java runtime that it supports.
install_keycloak() {
    install_sign_on
    install_web
    install_java
    once from_maven_archive keycloak org.keycloak:keycloak-quarkus-dist:26.7.3
}

# One function for each recipe of docs/cookbook.md. The test compares these versions with those on the page.
install_cookbook_spark() {
    install_s3a
    scripts/packages.sh python3-venv
    once from_pypi cookbook-spark pyspark==4.1.4
}

install_cookbook_hadoop() {
    install_s3a
    once from_maven cookbook-hadoop org.apache.hadoop:hadoop-common:3.4.2
}

install_cookbook_kafka() {
    install_java
    once from_maven cookbook-kafka org.apache.kafka:kafka_2.13:4.3.1 org.apache.kafka:kafka-tools:4.3.1 org.slf4j:slf4j-simple:1.7.36
}

# The writers and consumers of event notifications. Powertools has Amazon's own model of a record.
install_notifications() {
    install_cookbook_spark
    install_cookbook_kafka
    once from_pypi notifications pytest==9.2.0 boto3==1.45.14 trustme==1.2.1 standardwebhooks==1.4.2 kafka-python==3.0.13 \
        aws-lambda-powertools==3.42.3 pydantic==2.14.4
}

install_cookbook_duckdb() {
    scripts/packages.sh python3-venv
    once from_pypi cookbook-duckdb duckdb==2.0.0 duckdb-extension-httpfs==2.0.0
}

install_cookbook_pyarrow() {
    scripts/packages.sh python3-venv
    once from_pypi cookbook-pyarrow pyarrow==27.0.0
}

# Debian's revision is left open: the archive keeps only the latest one.
install_cookbook_rclone() { once from_debian cookbook-rclone 'rclone=1.60.1*'; }

# The S3 connector has no build for Python 3.15.
install_torch() {
    once conda_environment python-3.14 python=3.14
    PATH=$tools/python-3.14/bin:$PATH once from_pypi torch torch==2.16.0 numpy==2.6.0 fsspec==2026.9.0 's3torchconnector[dcp]==1.5.0' \
        transformers==5.27.1 huggingface_hub==2.10.0 safetensors==0.8.0
}

install_cookbook_pytorch() { install_torch; }

install_cookbook_transformers() { install_torch; }

install_cookbook_restic() {
    scripts/packages.sh attr
    once conda_environment cookbook-restic restic=0.18.1
}

install_cookbook_zones() { scripts/packages.sh iproute2 jq; }

for name in "$@"; do "install_$name"; done

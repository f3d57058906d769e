# Ashlar: builds and tests. `make` lists the targets, and CONTRIBUTING.md explains them.

SHELL := bash
export CARGO_TARGET_DIR ?= $(HOME)/.cache/ashlar/target

cargo := . scripts/env.sh && cargo
flags := --locked
debug_binary := $(CARGO_TARGET_DIR)/debug/ashlar
optimized_binary := $(CARGO_TARGET_DIR)/release/ashlar
tiers := test-cli test-cluster test-encryption test-exports test-hdfs test-install test-interfaces test-library test-mount test-nbd test-python test-s3 test-sign-on test-upgrade test-web

.PHONY: help setup run debug build client release deb rpm dist dist-arm64 wheel demo bench bench-docs picture docs quick test check test-all test-suites $(tiers) test-cookbook test-dist test-arm64 test-long thrash fuzz
.DEFAULT_GOAL := help
.NOTPARALLEL:

help: ## list the targets
	@sed -nE 's/^([a-z0-9-]+):.*## /  make \1\t/p' $(MAKEFILE_LIST) | expand -t 22

setup: ## install what a build needs; every other target does this too
	@scripts/setup.sh
	@scripts/claim-target.sh

run: debug ## build, and start a cluster with S3 in /tmp/ashlar
	@echo 'This build is not optimized. To use the cluster from another terminal, first run there:'
	@echo '  export PATH=$(dir $(debug_binary)):$$PATH'
	@exec "$(debug_binary)" quickstart --dir /tmp/ashlar --s3 127.0.0.1:9000

# `--workspace --examples` selects the features of the tests, so that both use the same compiled dependencies.
debug: setup ## build an unoptimized binary
	@$(cargo) build $(flags) --workspace --bin ashlar --examples

build: setup ## build an optimized binary quickly, with the prebuilt RocksDB if there is one
	@$(cargo) build $(flags) --release -p cli --config .cargo/quick-release.toml
	@packaging/strip.sh "$(optimized_binary)"
	@echo "built $(optimized_binary)"

client: ## build an optimized binary with the client commands only; it needs no RocksDB and no C++
	@scripts/setup.sh client
	@scripts/claim-target.sh
	@packaging/build.sh client

release: ## build a binary for distribution: for glibc 2.28, with link-time optimization and the bundled RocksDB
	@ROCKSDB_COMPILE=1 scripts/setup.sh
	@scripts/claim-target.sh
	@packaging/build.sh program

deb: release ## build a Debian package in dist/, and one with its debug information
	@packaging/deb.sh "$(optimized_binary)" dist

rpm: release ## build an RPM in dist/
	@packaging/rpm.sh "$(optimized_binary)" dist

dist: ## build all packages and archives in an empty dist/, with their checksums
	@rm -rf dist
	@$(MAKE) --no-print-directory wheel client
	@packaging/deb.sh "$(optimized_binary)" dist
	@packaging/rpm.sh "$(optimized_binary)" dist
	@$(MAKE) --no-print-directory deb rpm
	@packaging/tar.sh "$(optimized_binary)" dist
	@cd dist && sha256sum ashlar* >SHA256SUMS

dist-arm64: export ASHLAR_ARCH := aarch64
dist-arm64: ## on x86-64, add an archive and a wheel for arm64 to dist/
	@$(MAKE) --no-print-directory wheel release
	@packaging/tar.sh "$(CARGO_TARGET_DIR)/release-arm64/ashlar" dist
	@cd dist && sha256sum ashlar* >SHA256SUMS

wheel: ## build the Python package in dist/
	@scripts/setup.sh client
	@scripts/claim-target.sh
	@packaging/wheel.sh dist

demo: build ## start a cluster, store a real tree, kill a leader and a datanode, compare every byte
	@ASHLAR="$(optimized_binary)" scripts/demo.sh

bench: build ## measure this machine and the store on it
	"$(optimized_binary)" bench limits
	"$(optimized_binary)" bench write
	"$(optimized_binary)" bench read
	"$(optimized_binary)" bench meta

bench-docs: wheel release ## run the benchmarks (or SUITES) as root, and write their tables into docs/benchmarks/ and the README
	@scripts/tools.sh bench exports hdfs interfaces
	@ASHLAR="$(optimized_binary)" scripts/isolate.sh testing/bench/publish.py $(SUITES)

picture: debug ## take the README's picture of the web page
	@scripts/tools.sh web
	@ASHLAR="$(debug_binary)" SCREENSHOTS=target/web-page testing/web/web-page.sh
	cp target/web-page/overview-light.png docs/images/overview.png

docs: setup ## build the API documentation
	@export RUSTDOCFLAGS="-D warnings"; $(cargo) doc $(flags) --workspace --no-deps

quick: setup ## format, lint and unit tests
	@scripts/test.sh quick

test: setup ## the same, then simulated clusters, clusters of real processes and the data of all releases
	@scripts/test.sh gate

check: test

test-all: setup ## the same with new seeds, and all slow suites: Hadoop, Kubernetes, a browser and more
	@scripts/test.sh all

test-suites: setup ## the slow suites in SUITES
	@scripts/test.sh suites $(SUITES)

test-cli: ## the command line and the manual
test-cluster: ## clusters of real processes under faults
test-encryption: ## encryption at rest, with Vault as the key service
test-exports: ## NFS and SMB, with nfs-ganesha and Samba on a mount
test-hdfs: ## the HDFS gateway, with Hadoop and other clients
test-install: ## packages, the image, the Helm chart and the CSI driver
test-interfaces: ## random steps of four users through all interfaces, compared with a local file system
test-library: ## the client library and its API
test-mount: ## the mount, with fsx, pjdfstest and real programs
test-nbd: ## block devices, with QEMU, libnbd and ext4
test-python: ## the Python package, with data tools
test-s3: ## the S3 gateway, with real clients
test-sign-on: ## single sign-on, with an identity provider and an LDAP server
test-upgrade: ## data, programs and interfaces of all releases
test-web: ## the web page, in a browser
$(tiers): test-%: setup
	@scripts/test.sh $*

test-cookbook: setup ## the recipes of docs/cookbook.md, or those in RECIPES
	@testing/cookbook/run.sh $(RECIPES)

test-dist: ## install the files of `make dist`, and the Python package from git; needs root
	@scripts/tools.sh actionlint kubernetes python toolchain
	@ASHLAR="$(optimized_binary)" ASHLAR_DIST=dist scripts/isolate.sh testing/install/run.sh packages
	@ASHLAR="$(optimized_binary)" ASHLAR_DIST=dist scripts/isolate.sh testing/install/run.sh dist
	@ASHLAR="$(optimized_binary)" testing/install/from-git.sh

test-arm64: setup ## run the files of `make dist-arm64`, the data of all releases and unit tests in an emulator; needs root
	@testing/install/arm64.sh

test-long: setup ## hours of thrashing, fuzzing and heavy programs
	@scripts/test-long.sh

thrash: setup ## files under faults for about two minutes, or ASHLAR_THRASHER_SECONDS
	@$(cargo) test $(flags) --workspace --test thrasher -- --nocapture

fuzz: setup ## search for inputs that break a parser, for an hour or FUZZ_SECONDS
	@. scripts/env.sh && testing/fuzz/run.sh $(TARGETS)

# Build, test and benchmark targets for Remora. `make help` lists them.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# `make dev`: the state directory, and the manifests to run (F="a.yaml b.yaml"). Without F, it runs
# the built-in example.
DIR ?= .remora-dev
F ?=
# `make dev`: the listen address of the web UI, and additional flags for `remora dev`.
UI ?= 127.0.0.1:0
FLAGS =
# `make traces`: the ports of Jaeger's web UI and of its OTLP receiver.
JAEGER_PORT ?= 16686
OTLP_PORT ?= 4318
# URL of an existing bucket to use instead of the local one that `make dev` starts. The bucket tests
# use it too.
BUCKET ?=
# Additional packages for `make build`.
ALSO ?=
# `make test`: the packages, and flags for go test (RUN='-run TestX -count=1'). If RUN is set, long
# tests are not skipped.
PKG ?= ./...
RUN ?=
# Flags for `make bench`; see docs/reference/benchmarks.md.
BENCH ?=
# How many times `make storm` kills the sidecar.
KILLS ?= 200
# `make fsx`: the number of files, and of random operations on each. The directory tree test runs
# one round of eight processes for every four files.
SEEDS ?= 100
OPS ?= 10000
# How long `make fuzz` runs each fuzz target.
FUZZTIME ?= 10s
# How many crash points `make crash` tries.
POINTS ?= 100000
# How many minutes `make replication` and `make chaos` inject faults.
MINUTES ?= 30
# How many power cuts `make powercut` simulates on ext4.
IMAGES ?= 1000
SEED ?=
# The first seed of `make sim`, `make sim-cluster` and `make sim-standby`.
FROM ?= 1
# The tests that `make realwork` runs.
WORK ?= TestTrees|TestGitOfATree|TestRsync|TestLinuxBuild|TestPostgresRegression|TestLSM|TestDeployments|TestStoresInTwoPods
# The vulnerability database for `make check`, on machines that cannot reach the public one:
# VULNDB=file:///srv/vulndb
VULNDB ?=
# Test flags for `make e2e`: -kills=20 -pods=50 -crowd=100 -rounds=20 -outage=5m -full -keep.
ARGS ?=
# The part of the cluster tests that `make e2e` runs, such as 2/16.
SHARD ?=
# The Debian suites whose kernels `make kernels` boots.
SUITES ?=
# The image name and the architectures for `make image`.
IMAGE ?= remora:dev
ARCH ?= amd64,arm64
# The version that `make release` builds: by default that of the sources, or a prerelease of it.
VERSION ?=
# The image repository and the download URL that a release names.
REPOSITORY ?=
DOWNLOADS ?=
# The timeout for the tests of one package.
TESTTIME ?= 30m
# RACE=-race enables the race detector in `make test` and `make test-long`. It makes randomized tests
# five times slower.
RACE ?=
# How often `make e2e` reruns a failed test, to show whether it is flaky. The run fails in any case.
RETRIES ?= 0
# The part of the rotated tests that test-long, test-race and e2e-short run, from 1 to 8. Without
# it, they run all parts.
TURN ?=

# The go command runs git status. Its lock file would change the time of .git, and so invalidate the
# cached results of the tests that list the checkout.
export GIT_OPTIONAL_LOCKS := 0

# Git cannot read a checkout that belongs to another user. Build without VCS information in that
# case.
ifneq ($(shell git --no-optional-locks status --porcelain >/dev/null 2>&1 && echo yes),yes)
export GOFLAGS := $(GOFLAGS) -buildvcs=false
endif

# These targets compile as `make build` does, so that the dependencies are compiled once for all of
# them. Only the race detector needs another build.
STATIC := sim sim-cluster sim-standby test test-binaries test-slow test-built test-race test-report cluster e2e e2e-short \
	e2e-cgroup2 e2e-strict e2e-ipv6 e2e-oldest e2e-release ci-prebuild lint vet patterns vulns generate workflows docs readme
$(STATIC): export CGO_ENABLED := 0
$(STATIC): export GOFLAGS := $(GOFLAGS) -trimpath

# These targets spend much of their time on garbage collection, so they trade memory for CPU time.
sim sim-cluster build test-binaries ci-prebuild lint apidiff: export GOGC ?= 400

# go test links without debug information, so the race build need not generate any.
RACE_FLAGS := -race -gcflags=all=-dwarf=false

# By default, every process with the race detector sleeps for a second before it exits.
export GORACE ?= atexit_sleep_ms=0

# The commit that `remora version` prints when go build embeds no VCS information: in a linked
# worktree, with -buildvcs=false, and in the image. Empty if git is unavailable.
STAMP = $(addprefix -X github.com/remora-storage/remora/internal/version.stamp=,$(shell git describe --always --dirty --abbrev=40 --exclude='*' 2>/dev/null))

# `make test` defers these packages, and the tests marked by internal/longtest, to `make test-long`.
# The packages need a binary that takes minutes to build: a Kubernetes API server or an S3 gateway.
BUILT := ./internal/cluster/controller ./webhook/admission ./e2e/cluster/apiserver ./tiering/bucket/s3 ./e2e/gateway/with-bucket
# It also defers the black-box tests.
BLACKBOX = $(shell CGO_ENABLED=0 go run -trimpath ./e2e/testreport long blackbox)
# The short tests of these packages run outside binaries, whose changes Go's test cache cannot detect.
UNCACHED := ./internal/cluster/node ./internal/dev ./internal/block ./e2e/bench ./e2e/conformance ./e2e/testreport \
	./examples ./hack/release ./sidecar/session/holder

# The sizes at which CI and the nightly shards run the cluster tests, and the number of those shards.
SMALL := -kills=3 -rounds=1 -pods=10 -crowd=20
SHARDS := 20

# The packages with planted bugs, and all build tags of the module's tests. bin can contain the
# sources of a release.
SOURCES = $(filter-out bin/,$(wildcard */))
PLANTED = $(addprefix ./,$(sort $(dir $(shell grep -rl --include='*_test.go' '^//go:build planted' $(SOURCES)))))
TAGS = $(shell grep -rh --include='*_test.go' '^//go:build' $(SOURCES) | cut -d' ' -f2- | grep -oE '[a-z0-9]+' | sort -u | paste -sd,)

.PHONY: help build dev image release cluster cluster-down e2e e2e-short conformance stores test test-all test-long test-nightly test-report check bench bench-commit bench-tiering bench-catchup bench-small-files failover extremes bounded posix storm fsx replication crash planted sim sim-cluster sim-standby chaos powercut block realwork admission kernels fuzz clean

help: ## list the targets
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z0-9-]+):.*## /make \1|/' | column -t -s '|' 2>/dev/null || \
		grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST)

build: ## build bin/remora and bin/remora-cluster (the Kubernetes components, also linked as bin/kubectl-remora)
	@hack/scripts/need build
	CGO_ENABLED=0 go build -trimpath -ldflags "$(STAMP)" -o bin/ ./cmd/remora ./cmd/remora-cluster $(ALSO)
	@ln -sf remora-cluster bin/kubectl-remora

dev: ## run an annotated StatefulSet and an S3 bucket locally, without Kubernetes (DIR=, F=, BUCKET=URL of an existing bucket); Ctrl-C stops it
	@hack/scripts/need dev
	@$(MAKE) build ALSO=$(if $(BUCKET),,./e2e/gateway/with-bucket)
	exec $(if $(BUCKET),,bin/with-bucket --own $(DIR)/bucket) bin/remora dev --dir $(DIR) --ui $(UI) $(FLAGS) --bucket $(or $(BUCKET),BUCKET) $(foreach f,$(F),-f $(f))

.PHONY: traces test-traces test-browser
traces: ## run make dev and export its spans to a local Jaeger; the first run builds Jaeger, which takes minutes
	@hack/scripts/need dev
	@exec hack/scripts/with-jaeger $(JAEGER_PORT) $(OTLP_PORT) $(MAKE) dev \
		FLAGS='--otlp-endpoint http://127.0.0.1:$(OTLP_PORT) --jaeger http://127.0.0.1:$(JAEGER_PORT)'

test-traces: ## test tracing with Jaeger: seven causes of latency, span overhead, failing collectors; needs an idle machine (RUN='-run TestTracesCost')
	@hack/scripts/need test-traces
	go test -tags traces ./e2e -count=1 -v -timeout 2h $(or $(RUN),-run '^TestTraces')

test-browser: ## load each view of the web page in Chromium (ARGS='-screenshots /var/tmp')
	@hack/scripts/need test-browser
	go test -tags browser ./cmd/internal/ui -count=1 -run '^TestBrowser$$' -args $(ARGS)

# $(call gotest,NAME,PACKAGES,RACE,FLAGS) runs tests, and writes the results to bin/NAME.json.
# Many tests wait, so there is one more package at a time than there are CPUs. `make check` runs vet.
gotest = gotestsum=$$(go tool -n gotestsum); $(if $(3),CGO_ENABLED=1) $$gotestsum --format pkgname --format-hide-empty-pkg \
	--hide-summary=skipped --jsonfile bin/$(1).json --packages "$(2)" -- \
	-p $$(($$(nproc) + 1)) -vet=off -timeout $(TESTTIME) $(if $(3),$(RACE_FLAGS)) $(4)

# These flags bypass the test cache, and record the CPU time of each package.
FRESH = -count=1 -exec "'$(CURDIR)/hack/scripts/timed'"

# $(call except,PACKAGES) lists all other packages.
except = $$(go list ./... | grep -vE '/remora($(subst $() ,|,$(1:.%=%)))$$')

test: ## run the short tests; unchanged packages keep their results (PKG=, RUN=, RACE=-race)
	@hack/scripts/need test
ifneq ($(PKG),./...)
	@$(call gotest,test,$(PKG),$(RACE),$(FRESH) $(or $(RUN),-short))
	@go run ./e2e/testreport run bin/test.json
else ifneq ($(filter true,$(CI))$(RUN),)
	@$(call gotest,test,$(call except,$(BUILT) $(if $(RUN),,$(BLACKBOX))),$(RACE),$(FRESH) $(or $(RUN),-short))
	@go run ./e2e/testreport run bin/test.json
else
	@$(call gotest,test,$(call except,$(BUILT) $(BLACKBOX) $(UNCACHED)),$(RACE),-short)
	@$(call gotest,test-uncached,$(UNCACHED),$(RACE),$(FRESH) -short)
	@go run ./e2e/testreport run bin/test.json bin/test-uncached.json
endif

test-all: ## run make test, then make test-long (RACE=-race)
	@$(MAKE) test PKG=./... RUN=
	@$(MAKE) test-long

test-long: ## run the tests that make test skips or shortens (RACE=-race, TURN=)
	@hack/scripts/need test
	@$(MAKE) test-slow
	@$(MAKE) test-built

.PHONY: test-binaries test-slow test-built test-race
test-binaries: # for CI: build the outside programs that test-long and e2e-short need
	@go run ./e2e/cluster/binaries/build kube-apiserver versitygw kube snapshot-controller >/dev/null

test-slow:
	@go run ./e2e/testreport long rotated $(TURN)
	@go run ./e2e/cluster/binaries/build versitygw >/dev/null
	@$(call gotest,test-slow,$$(go run ./e2e/testreport long packages),$(RACE),$(FRESH) -run "$$(go run ./e2e/testreport long pattern $(TURN))")
	@go run ./e2e/testreport run bin/test-slow.json

test-built:
	@go run ./e2e/cluster/binaries/build kube-apiserver versitygw >/dev/null
	@$(call gotest,test-built,$(BUILT),$(RACE),$(FRESH))
	@go run ./e2e/testreport run bin/test-built.json

# The packages of the data path, or with TURN every second one. They do not import client-go, whose
# race build takes minutes. So would the growth test, which measures work and memory.
RACED = $$(go list ./{cachefs,disk,sidecar,telemetry,tiering}/... ./internal/{aio,authority,block,failstop,faultfs,faulty,heap,replication}/... | grep -v -e /bucket/s3 -e /internal/growth $(if $(TURN),| awk 'NR % 2 == $(TURN) % 2'))

test-race: ## run the short tests of the data path with the race detector (TURN=)
	@hack/scripts/need test
	@$(call gotest,test-race,$(RACED),-race,$(FRESH) -short)
	@go run ./e2e/testreport run bin/test-race.json

# The parts of `make test-nightly`. The nightly workflow runs each one in its own job.
NIGHTLY := nightly-race nightly-replication nightly-sim nightly-sim-cluster nightly-tiering crash planted powercut fsx storm \
	replication block fuzz stores conformance nightly-chaos $(addprefix nightly-e2e-,$(shell seq $(SHARDS))) e2e-cgroup2 \
	e2e-strict e2e-ipv6 e2e-oldest e2e-release age test-traces test-browser realwork kernels vet
.PHONY: nightly-parts $(filter-out nightly-e2e-%,$(NIGHTLY))

test-nightly: ## run everything that CI runs only in part: all cluster tests, chaos, object stores, and the randomized tests at full size; takes many hours
	$(MAKE) --keep-going $(NIGHTLY)

nightly-parts:
	@echo $(NIGHTLY)

nightly-race:
	$(MAKE) test-all RACE=-race TESTTIME=3h

nightly-replication:
	go test ./internal/replication -count=1 -timeout 12h -args -seeds=12 -points=1000 -sim=30
	go test ./internal/replication/journal ./sidecar/internal/remote -count=1 -timeout 12h -args -seeds=100

nightly-sim:
	$(MAKE) sim SEEDS=10000 FROM=$$(date +%s)

nightly-sim-cluster:
	$(MAKE) sim-cluster SEEDS=20000 FROM=$$(date +%s)

nightly-tiering:
	go test ./tiering/catalogue ./tiering/cold ./tiering/ship ./tiering/group -count=1 -timeout 12h -args -seeds=1000
	go test ./tiering/restore -count=1 -timeout 12h -args -seeds=100
	$(MAKE) sim-standby SEEDS=10000 FROM=$$(date +%s)

nightly-chaos:
	$(MAKE) chaos MINUTES=120

nightly-e2e-%:
	$(MAKE) e2e SHARD=$*/$(SHARDS) ARGS='$(SMALL)'

test-report: # for CI: verify that every test that `make test` deferred has passed in another run
	@go run ./e2e/testreport times bin/test*.json $(wildcard bin/e2e.json) >bin/package-times.txt
	@go run ./e2e/testreport all bin/test*.json $(wildcard bin/e2e.json)

image: ## build bin/remora-image.tar, a reproducible multi-architecture image, without Docker (IMAGE=, ARCH=)
	@hack/scripts/need build
	go run ./hack/image/build -name $(IMAGE) -arch $(ARCH) -ldflags "$(STAMP)" -o bin/remora-image.tar

release: ## build a reproducible release in bin/release: binaries, image, Helm chart, manifests, examples, krew manifest, SBOM and checksums (VERSION=, ARCH=, REPOSITORY=, DOWNLOADS=)
	@hack/scripts/need build
	go run ./hack/release $(if $(VERSION),-version '$(VERSION)') -arch '$(ARCH)' -o bin/release \
		$(if $(REPOSITORY),-repository '$(REPOSITORY)') $(if $(DOWNLOADS),-downloads '$(DOWNLOADS)')

cluster: ## start a local three-node Kubernetes cluster; the first run builds Kubernetes from its Go modules, which takes minutes
	@hack/scripts/need cluster
	@go build -o bin/cluster ./e2e/cluster
	bin/cluster up

cluster-down: ## stop and remove the local cluster; only the cached binaries remain
	@go build -o bin/cluster ./e2e/cluster
	bin/cluster down

E2E_TAGS := kube

e2e: ## run the Kubernetes end-to-end tests on the cluster in KUBECONFIG, or else on that of `make cluster` (RUN='-run TestStatefulSet', ARGS='-kills=3', SHARD=1/20)
	@[[ -z '$(SHARD)' ]] || { [[ '$(SHARD)' =~ ^([1-9][0-9]*)/([1-9][0-9]*)$$ ]] && (( BASH_REMATCH[1] <= BASH_REMATCH[2] )); } || \
		{ echo 'make e2e: SHARD=$(SHARD): want i/n, with i from 1 to n: make e2e SHARD=1/20' >&2; exit 2; }
	@hack/scripts/need cluster
	@[ -n "$${KUBECONFIG:-}" ] || $(MAKE) cluster
	@$(MAKE) build image ARCH=$$(go env GOARCH) IMAGE=remora:dev,remora:dev-next
	go tool gotestsum --format standard-verbose --jsonfile bin/e2e.json --rerun-fails=$(RETRIES) --packages ./e2e/kube -- \
		-tags $(E2E_TAGS) -vet=off -count=1 -timeout 24h $(RUN) -args $(if $(SHARD),-shard=$(SHARD)) $(ARGS)
	@go run ./e2e/testreport run bin/e2e.json

# make -n runs every line that names the variable MAKE itself.
MAKE_UNLESS_DRY = $(MAKE)

e2e-short: ## run the CI subset of make e2e on a new local cluster, then remove the cluster; fails if the cluster does not start (TURN=)
	@hack/scripts/need cluster
	@go build -o bin/cluster ./e2e/cluster
	@unset KUBECONFIG; trap 'bin/cluster down' EXIT; bin/cluster down; bin/cluster up; $(MAKE_UNLESS_DRY) e2e RUN= ARGS='-ci $(if $(TURN),-turn=$(TURN)) $(SMALL)'

chaos: ## run applications in the cluster of make cluster for MINUTES, with random user actions and faults, and check every acknowledged write (SEED=)
	@[[ '$(MINUTES)' =~ ^[1-9][0-9]*$$ && '$(SEED)' =~ ^[0-9]*$$ ]] || \
		{ echo 'make chaos: MINUTES=$(MINUTES) SEED=$(SEED): want whole numbers, and at least 1 minute: make chaos MINUTES=30 SEED=7' >&2; exit 2; }
	@$(MAKE) e2e RUN='-run ^TestChaos' ARGS='-chaos=$(MINUTES)m -chaos-seed=$(or $(SEED),0) $(ARGS)'

# $(call IN_VARIANT,FLAGS) is the start of a recipe line that runs in a new cluster, and then removes it.
IN_VARIANT = go build -o bin/cluster ./e2e/cluster; unset KUBECONFIG; trap 'bin/cluster down' EXIT; bin/cluster down; bin/cluster up $(1);
CORE_TESTS = $(MAKE_UNLESS_DRY) e2e RUN='$(or $(RUN),-run "^Test(ClaimedStatefulSet|ClaimSnapshot|SharedAcrossNodes)\b")' ARGS='$(SMALL) $(ARGS)'
# The release of Kubernetes that `make e2e-oldest` installs from conda-forge.
OLDEST ?= 1.29.4

.PHONY: e2e-strict e2e-ipv6 e2e-oldest
e2e-strict: ## run the quickstart in a new local cluster with Pod Security, default-deny NetworkPolicies, a private registry, a firewall and Istio's injector, then remove the cluster
	@hack/scripts/need cluster
	@hack/scripts/need strict
	$(call IN_VARIANT,--strict) $(MAKE_UNLESS_DRY) e2e E2E_TAGS=kube,strict RUN='$(or $(RUN),-run "^TestStrict\b")'

e2e-ipv6: ## run the core cluster tests in a new local cluster that has only IPv6 addresses, then remove the cluster (RUN=)
	@hack/scripts/need cluster
	$(call IN_VARIANT,--ipv6) $(CORE_TESTS)

e2e-oldest: ## run the core cluster tests in a new local cluster with an old Kubernetes, then remove the cluster; needs micromamba (OLDEST=1.30.3, RUN=)
	@hack/scripts/need cluster
	[ -e .cache/kubernetes-$(OLDEST) ] || micromamba create -q -y -p $(CURDIR)/.cache/kubernetes-$(OLDEST) -c conda-forge kubernetes-server=$(OLDEST)
	$(call IN_VARIANT,--kubernetes=$(CURDIR)/.cache/kubernetes-$(OLDEST)/bin) $(CORE_TESTS)

.PHONY: e2e-release age
e2e-release: ## publish a release to a local registry; with only its files, run the quickstart and an upgrade under load in a new local cluster, then remove the cluster
	@hack/scripts/need cluster
	@hack/scripts/need strict
	$(call IN_VARIANT,) $(MAKE_UNLESS_DRY) e2e E2E_TAGS=kube,release RUN='$(or $(RUN),-run "^TestRelease\b")'

age: ## run applications for an hour in the cluster of make cluster, with short certificate lifetimes, schedules, scrubs and retention; no resource use may keep growing (ARGS='-age=3h')
	@$(MAKE) e2e E2E_TAGS=kube,age RUN='-run ^TestAge$$'

.PHONY: e2e-cgroup2
e2e-cgroup2: ## test kills, OOM kills and memory limits on a cgroup v2 node in QEMU, in a new local cluster, then remove the cluster (ACCEL=kvm)
	@hack/scripts/need cluster
	@hack/scripts/need node-vm
	hack/scripts/node-kernel .cache/node-kernel
	@$(MAKE) build image ARCH=amd64 IMAGE=remora:dev
	@go build -o bin/cluster ./e2e/cluster
	unset KUBECONFIG; trap 'bin/cluster down' EXIT; bin/cluster down; bin/cluster up; \
		go test -tags kube,cgroup2 ./e2e/kube -count=1 -v -timeout 3h $(or $(RUN),-run '^TestCgroup2$$') -args -keep -kills=3 -patience=20m $(ARGS)

conformance: ## run Kubernetes' external storage suite in the cluster of make cluster; the first run builds the suite, which takes minutes (ARGS='-suite-focus=subPath')
	@$(MAKE) e2e RUN='-run "^Test(ExternalStorage|ExclusiveClaim)"'

stores: ## test real object stores from PATH: MinIO, SeaweedFS, Garage, rclone, Ceph RGW, versitygw and Azurite (RUN='-run TestStores/garage')
	@hack/scripts/need dev
	go test -tags stores ./e2e -count=1 -v -timeout 1h $(or $(RUN),-run '^(TestStores|TestProtectionOnMinIO)$$')

bench: ## benchmark a three-replica volume against a plain directory on the same disk, and one replica against an unencrypted volume (BENCH='-only w1 -rounds 5')
	@hack/scripts/need bench
	@$(MAKE) build
	go build -o bin/bench ./e2e/bench
	bin/bench $(BENCH)
	@[ -n '$(BENCH)' ] || bin/bench -against unsealed -only w1,w2,w4,w5 -json bin/bench-sealing.json

crash: ## crash random workloads at POINTS crash points on a simulated disk (SEED= reproduces a run)
	go test ./internal/replication -run '^TestCrashPoints(OfDevices|OfSnapshots)?$$' -v -count=1 -timeout 24h -points $(POINTS) $(if $(SEED),-seed $(SEED))
	go test ./cachefs/store -run '^TestCrashWhileFrozen$$' -count=1 -timeout 24h -points $(POINTS) $(if $(SEED),-seed $(SEED))

planted: ## inject known bugs into the code, one at a time, and verify that the tests detect each; replaces the local cluster
	go test -tags planted $(PLANTED) -run '^TestPlanted' -v -count=1 -p 1 -timeout 2h

sim: ## simulate SEEDS replica groups with all fault types, starting at seed FROM (SEED= replays one seed and prints its events; TWICE=1 checks determinism)
	@[[ '$(SEEDS)' =~ ^[1-9][0-9]*$$ && '$(FROM)$(SEED)' =~ ^[0-9]+$$ ]] || \
		{ echo 'make sim: SEEDS=$(SEEDS) FROM=$(FROM) SEED=$(SEED): want numbers, of seeds at least 1: make sim SEEDS=500 FROM=1' >&2; exit 2; }
	go test ./internal/replication -run '^TestSimulation$$' -vet=off -v -count=1 -timeout 24h -args -sim $(SEEDS) -sim-from $(FROM) \
		$(if $(SEED),-sim-seed $(SEED)) $(if $(TWICE),-sim-twice)

sim-cluster: ## simulate the control plane of SEEDS clusters with random user actions and faults, starting at seed FROM (SEED= replays one seed and prints its events; TWICE=1 checks determinism)
	@[[ '$(SEEDS)' =~ ^[1-9][0-9]*$$ && '$(FROM)' =~ ^[1-9][0-9]*$$ && '$(SEED)' =~ ^([1-9][0-9]*)?$$ ]] || \
		{ echo 'make sim-cluster: SEEDS=$(SEEDS) FROM=$(FROM) SEED=$(SEED): want whole numbers of at least 1: make sim-cluster SEEDS=500 FROM=1' >&2; exit 2; }
	go test ./internal/cluster/controller/internal/simulation -run '^TestSimulation$$' -vet=off -v -count=1 -timeout 24h -args -seeds $(SEEDS) -from $(FROM) \
		$(if $(SEED),-seed $(SEED)) $(if $(filter-out 0,$(TWICE)),-twice) $(ARGS)

sim-standby: ## simulate SEEDS volumes with standbys at three sites, starting at seed FROM (SEEDS=1 prints the actions)
	@[[ '$(SEEDS)' =~ ^[1-9][0-9]*$$ && '$(FROM)' =~ ^[1-9][0-9]*$$ ]] || \
		{ echo 'make sim-standby: SEEDS=$(SEEDS) FROM=$(FROM): want whole numbers of at least 1: make sim-standby SEEDS=500 FROM=1' >&2; exit 2; }
	go test ./internal/cluster/controller/internal/standby -run '^TestSimulation$$' -vet=off -v -count=1 -timeout 24h -args -seeds $(SEEDS) -from $(FROM)

posix: ## check POSIX conformance of names, modes, owners, timestamps and errors on ext4, XFS, a volume, and a volume whose sidecar is killed
	@hack/scripts/need test
	go test ./e2e/conformance -run '^TestRuler$$' -count=1 -v
	go test ./e2e -run '^Test(Posix|Conformance|ConformanceDeath)$$' -count=1 -v -timeout 1h -args -many-links

failover: ## measure the time from node failure to remount, ROUNDS times, for a volume with SIZE MiB and FILES files (CHANGED= MiB: instead, another node fails and returns with its disk)
	@hack/scripts/need bench
	@$(MAKE) build
	go build -o bin/bench ./e2e/bench
	bin/bench failover -rounds $(or $(ROUNDS),20) -size $(or $(SIZE),10) -files $(or $(FILES),0) -changed $(or $(CHANGED),0)

.PHONY: bench-shared
bench-shared: ## compare a shared volume with GlusterFS and ceph-fuse, each with three replicas, with one client and with three; needs an idle machine (ROUNDS=5, SYSTEMS=remora,gluster,ceph, BENCH='-rtt 4ms -rows git,wiki -other PATH')
	@hack/scripts/need bench
	@$(MAKE) build
	go build -o bin/bench ./e2e/bench
	bin/bench shared -rounds $(or $(ROUNDS),5) $(if $(SYSTEMS),-systems $(SYSTEMS)) $(BENCH)

.PHONY: bench-cluster
bench-cluster: ## measure pod starts, admission, claims and raw devices in the cluster of make cluster; needs an idle machine (RUN='-run TestRawSpeed', ARGS=)
	@$(MAKE) e2e E2E_TAGS=kube,bench RUN='$(or $(RUN),-run "^Test(StartTime|Admission|ClaimThroughput|RawSpeed)")'

bench-commit: ## benchmark a three-replica commit without FUSE against three bare logs (ROUNDS=3, FOR=3s, PEERS=tmpfs or disk; COUNT=1 counts instructions, context switches and allocations)
	go test ./e2e/bench/commit -run '^TestCommit$$' -v -count=1 -timeout 1h -args -rounds $(or $(ROUNDS),3) -for $(or $(FOR),3s) -peers $(or $(PEERS),tmpfs) -depths 1,4,16 $(if $(COUNT),-instructions)

bench-tiering: ## compare time and bytes of PostgreSQL snapshots with restic, and of cold reads with minio-go, in one bucket (SCALE=45 for pgbench)
	@hack/scripts/need bench-tiering
	@$(MAKE) build ALSO=./e2e/gateway/with-bucket
	@go run ./e2e/cluster/binaries/build versitygw >/dev/null
	e2e/bench/tiering.sh
	go test -tags tiering ./e2e -run '^Test(Tiering|LazyRestore)' -v -count=1 -timeout 30m -args -lazy-scale=$(or $(SCALE),45)

bench-catchup: ## benchmark replica catch-up under full write load: slow and frozen followers, rebuilds; needs an idle machine (RUN=, ARGS='-load-for=10m -fs=ext4')
	@hack/scripts/need bench-catchup
	go test -tags catchup ./e2e -count=1 -v -timeout 6h $(or $(RUN),-run '^TestCatchUp') -args $(ARGS)

bench-small-files: ## measure the CPU time of the bucket commands at 30,000 and 300,000 small files (ARGS='-small-files 10000 -small-rounds 5')
	@hack/scripts/need test
	go test -tags smallfiles ./e2e -run '^TestSmallFileCPU$$' -count=1 -v -timeout 3h -args $(ARGS)

extremes: ## test 100,000 open files, a directory with a million entries, and a kill during a 1 GiB write
	@hack/scripts/need test
	go test ./e2e -run '^Test(ManyOpenFiles|LargeDirectory|KilledInAWrite)$$' -count=1 -v -timeout 60m -args -open-files=100000 -entries=1000000

bounded: ## free a file that stands for SPARSE_MIB, one of DENSE_MIB and FILES files in 256 MiB of memory, beside a writer
	@hack/scripts/need test
	go test ./e2e -run '^TestFreeing$$' -count=1 -v -timeout 12h -args -slowest-commit=500ms \
		-sparse-mib=$(or $(SPARSE_MIB),4194304) -dense-mib=$(or $(DENSE_MIB),30720) -removed-files=$(or $(FILES),2000000)

storm: ## kill -9 the sidecar KILLS times under pgbench, random I/O and a metadata storm; prints the longest pause
	@hack/scripts/need test
	go test ./e2e -run '^TestStorm$$' -count=1 -v -timeout 60m -args -kills=$(KILLS)

fsx: ## compare OPS random operations on each of SEEDS files, and on directory trees, with a model; kills the sidecar KILLS times in each test (SEED=)
	@hack/scripts/need test
	go test ./e2e/fsx -count=1 -v -parallel 1 -timeout 6h -args -seeds=$(SEEDS) -ops=$(OPS) -kills=$(KILLS) -names=$(OPS) \
		-rounds=$$((($(SEEDS) + 3) / 4)) $(if $(SEED),-seed=$(SEED))

replication: ## run pgbench on three replicas for MINUTES while replicas are killed, paused, partitioned and restarted; then fail the pod's node (SEED=)
	@hack/scripts/need test
	go test ./e2e -run '^TestPostgresThreeCopies$$' -count=1 -v -timeout 12h -args -minutes=$(MINUTES) $(if $(SEED),-fault-seed=$(SEED))

powercut: ## simulate IMAGES power cuts on ext4 and a fifth as many on XFS, plus file system shutdowns and disk failures (SEED=)
	@hack/scripts/need test
	go test ./e2e/powercut -count=1 -v -timeout 6h -args -images=$(IMAGES) -xfs-images=$$(($(IMAGES) / 5)) -shutdowns=50 -faults=100 -steps=300 \
		$(if $(SEED),-seed=$(SEED))

block: ## test block volumes: KILLS sidecar kills and a fifth as many lost nodes under pgbench, IMAGES power cuts, MINUTES at a memory limit
	@hack/scripts/need test
	go test ./e2e -run '^TestBlock' -count=1 -v -timeout 12h -args -block-kills=$$(($(KILLS) / 2)) -block-losses=$$(($(KILLS) / 10)) -dirty=$(MINUTES)m
	go test ./e2e/powercut -run '^TestPowerCutsBlock$$' -count=1 -v -timeout 6h -args -block-images=$$(($(IMAGES) / 2))

realwork: ## run real workloads on a volume: untar, build, diff, git and rsync of Linux and PostgreSQL, PostgreSQL's test suite, an LSM tree, deployments of DokuWiki (WORK=TestTrees)
	@hack/scripts/need realwork
	go vet -tags realwork ./e2e
	go test -tags realwork ./e2e -run '^($(WORK))$$' -v -count=1 -timeout 4h -args -lsm=5000 \
		-linux="$$(ls /usr/src/linux-source-*.tar.xz | tail -n 1)" -postgres="$$(hack/scripts/sources postgresql-$$(ls /usr/lib/postgresql | sort -V | tail -n 1) .cache/sources)"

admission: ## load-test `remora webhook` with API server admission requests: latency at 50 pods/s, memory and CPU time
	go vet -tags load ./webhook/admission
	go test -tags load ./webhook/admission -run '^TestLoad$$' -count=1 -v -timeout 10m -args -load=60s

kernels: ## boot Debian's kernels 5.10, 6.1, 6.12 and 7.3, and arm64 with 16 KiB pages, in QEMU and print which features work on each (SUITES=bookworm for one)
	@hack/scripts/need kernels
	@$(MAKE) build
	hack/scripts/kernels $(SUITES)

fuzz: ## run each fuzz target for FUZZTIME
	@hack/scripts/fuzz $(FUZZTIME)

clean: ## remove build output; keeps the data of `make dev`
	rm -rf bin .cache

# --- make check (each step is also a target) ------------------------------------------------------

STEPS := fmt lint patterns apidiff vulns tidy generate workflows docs readme
.PHONY: $(STEPS) vet staticcheck errorlint arrows

check: ## run gofmt, vet, staticcheck and errorlint with all build tags; check import layers, planted bugs, Go API compatibility, vulnerabilities, go mod tidy, generated files, workflows, docs and README commands
	@hack/scripts/need check
	@failed=; for step in $(STEPS); do echo "check: $$step"; $(MAKE) $$step || failed="$$failed $$step"; done; \
	if [ -n "$$failed" ]; then echo "check: FAILED:$$failed (run one alone: make STEP)" >&2; exit 1; fi; echo "check: ok"

# CI runs `make check` in two parts. The first runs beside the cluster tests, which often leave the
# CPUs idle. The steps in EXCLUSIVE cannot: they rewrite source files or have timeouts.
EXCLUSIVE := vulns generate readme
.PHONY: ci-prebuild ci-untimed ci-exclusive

# With -export, go list compiles the packages and their tests, but does not link them.
ci-prebuild:
	CGO_ENABLED=1 go list $(RACE_FLAGS) -export -deps -test $(RACED) >/dev/null
	$(MAKE) test-binaries

ci-untimed:
	$(MAKE) sim SEEDS=150
	$(MAKE) sim-cluster SEEDS=300
	$(MAKE) check STEPS='$(filter-out $(EXCLUSIVE),$(STEPS))'

ci-exclusive:
	$(MAKE) check STEPS='$(EXCLUSIVE)'

fmt:
	@out=$$(git ls-files -z --cached --others --exclude-standard '*.go' | xargs -0 -r ls -d 2>/dev/null | \
		xargs -r "$$(go env GOROOT)/bin/gofmt" -l); \
	if [ -n "$$out" ]; then echo "not gofmt'ed: run gofmt -w on"; echo "$$out"; exit 1; fi

# Runs the analyzers of go vet, staticcheck and errorlint, and checks the import layers of
# docs/architecture.md.
lint:
	@go run ./hack/lint -tags $(TAGS) ./...

staticcheck errorlint arrows: lint

# The toolchain's own version of the analyzers.
vet:
	@go vet -tags $(TAGS) ./...

# Checks that the text that each planted bug replaces occurs exactly once.
patterns:
	@go test -vet=off -tags planted $(PLANTED) -short -run '^TestPlanted'

apidiff:
	@hack/scripts/apidiff

vulns:
	@hack/scripts/vulns $(VULNDB)

tidy:
	@go mod tidy -diff

# Fails if go generate changes any file. It also works in a tree with uncommitted changes.
generate:
	@state() { git diff HEAD --binary; git ls-files -z --others --exclude-standard | xargs -0 -r sha256sum; }; \
	before=$$(state | sha256sum); go generate ./...; \
	if [ "$$before" != "$$(state | sha256sum)" ]; then echo "go generate changed files:"; git status --short; exit 1; fi

workflows:
	@go tool -modfile=hack/lint/actionlint.mod actionlint

# Checks the links, commands and tables (flags, annotations, metrics, event reasons) in the docs.
docs:
	@go test -vet=off ./cmd/remora ./webhook/spec ./hack/docgen ./hack/release ./e2e/interface ./e2e/internal/procedure \
		-run '^Test(Links|NamedPages|Commands|Flags|(Class)?Documented|ClassesOfTheManual|MetricsPage|ReasonsPage|OneVersion|ProceduresAreTested)$$'

# Runs the README's single-machine commands in a clone of this tree. Needs root and /dev/fuse.
readme:
	@go test -vet=off -tags readme ./e2e/readme -count=1 -timeout 15m

# Remora's commands. `make help` lists them.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# Variables of `make dev`: where everything lives, and the manifests (F="a.yaml b.yaml"; none: the example in the binary).
DIR ?= .remora-dev
F ?=
# Where it serves the page of volumes; more flags of `remora dev`.
UI ?= 127.0.0.1:0
FLAGS =
# Ports of `make traces`: Jaeger's pages, and where it takes spans.
JAEGER_PORT ?= 16686
OTLP_PORT ?= 4318
# Another bucket than the one that `make dev` starts; tests of buckets run on it, too.
BUCKET ?=
# Additional packages for `make build`. The former path of e2e/gateway is accepted, too.
ALSO ?=
# Variables of `make test`: packages, flags of go test (RUN='-run TestX -count=1'; then no test is left out).
PKG ?= ./...
RUN ?=
# Flags of `make bench`; see docs/benchmarks.md.
BENCH ?=
# How often `make storm` kills the sidecar.
KILLS ?= 200
# `make fsx`: files of random calls, and how many calls on each. Of names, a round of eight processes for every four files.
SEEDS ?= 100
OPS ?= 10000
# How long `make fuzz` stays with each target.
FUZZTIME ?= 10s
# How many crash points `make crash` tries.
POINTS ?= 100000
# How long `make replication` does harm.
MINUTES ?= 30
# Power cuts of `make powercut` on ext4.
IMAGES ?= 1000
SEED ?=
# The first seed of `make sim`.
FROM ?= 1
# What `make realwork` does.
WORK ?= TestTrees|TestGitOfATree|TestRsync|TestLinuxBuild|TestPostgresRegression|TestLSM
# The vulnerability database of `make check`, for machines that do not reach the public one: VULNDB=file:///srv/vulndb
VULNDB ?=
# Flags of the tests of `make e2e`: -kills=20 -pods=50 -crowd=100 -rounds=20 -outage=5m -full -keep.
ARGS ?=
# Debian's suites whose kernels `make kernels` starts.
SUITES ?=
# Name and architectures of `make image`.
IMAGE ?= remora:dev
ARCH ?= amd64,arm64
# What `make release` releases: v0.2.0.
VERSION ?=
# How long one package's tests may take.
TESTTIME ?= 30m
# RACE=-race has `make test-long` use the race detector, which makes random tests five times slower.
RACE ?=
# How often `make e2e` retries a failed test. No other test is ever retried.
RETRIES ?= 0

# A checkout that belongs to another user has no version stamp; that is no reason not to build.
ifneq ($(shell git status --porcelain >/dev/null 2>&1 && echo yes),yes)
export GOFLAGS := $(GOFLAGS) -buildvcs=false
endif

# What `remora version` says where go build stamps nothing: a linked worktree, -buildvcs=false, the image. Empty without git.
STAMP = $(addprefix -X github.com/remora-storage/remora/version.stamp=,$(shell git describe --always --dirty --abbrev=40 --exclude='*' 2>/dev/null))

# `make test` leaves to `make test-long` the tests that internal/longtest marks, and these packages.
# Their tests need a program that takes minutes to build: a Kubernetes API server or an S3 gateway.
BUILT := ./cluster/controller ./webhook/admission ./e2e/cluster/apiserver ./tiering/bucket/s3 ./e2e/gateway/with-bucket

# The tests of `make e2e` that CI runs: one of each kind of workload, sidecars killed, a node lost, what is refused and what is left alone.
SHORT := TestStatefulSet|TestDeployment|TestJob|TestBarePod|TestRefused|TestNotOptedIn|TestPlainPods|TestNodeLost|TestMoreCopies|TestObserve

.PHONY: help build dev image release cluster cluster-down e2e e2e-short test test-all test-long test-nightly test-report check bench bench-commit bench-tiering bench-catchup bench-small-files failover extremes posix storm fsx replication crash planted sim powercut block realwork admission kernels fuzz clean

help: ## list the commands
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z0-9-]+):.*## /make \1|/' | column -t -s '|' 2>/dev/null || \
		grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST)

build: ## build bin/remora, and bin/remora-cluster, which talks to an API server and is bin/kubectl-remora, too
	@hack/scripts/need build
	CGO_ENABLED=0 go build -trimpath -ldflags "$(STAMP)" -o bin/ ./cmd/remora ./cmd/remora-cluster $(ALSO:./tiering/bucket/gateway/%=./e2e/gateway/%)
	@ln -sf remora-cluster bin/kubectl-remora

dev: ## run an annotated StatefulSet and an S3 bucket on this machine, no Kubernetes (DIR=, F=, BUCKET=URL of another bucket); Ctrl-C stops it
	@hack/scripts/need dev
	@$(MAKE) build ALSO=$(if $(BUCKET),,./e2e/gateway/with-bucket)
	exec $(if $(BUCKET),,bin/with-bucket $(DIR)/bucket) bin/remora dev --dir $(DIR) --ui $(UI) $(FLAGS) --bucket $(or $(BUCKET),BUCKET) $(foreach f,$(F),-f $(f))

.PHONY: traces test-traces
traces: ## make dev beside a Jaeger that gets its spans; the first time Jaeger is built, which takes minutes
	@hack/scripts/need dev
	@exec hack/scripts/with-jaeger $(JAEGER_PORT) $(OTLP_PORT) $(MAKE) dev \
		FLAGS='--otlp-endpoint http://127.0.0.1:$(OTLP_PORT) --jaeger http://127.0.0.1:$(JAEGER_PORT)'

test-traces: ## on a quiet machine: a real Jaeger, seven causes told apart, the cost of spans, broken collectors (RUN='-run TestTracesCost')
	@hack/scripts/need test-traces
	go test -tags traces ./e2e -count=1 -v -timeout 2h $(or $(RUN),-run '^TestTraces')

# $(call gotest,NAME,PACKAGES,FLAGS) runs tests, and then lists the slowest and the skipped ones.
# Results are never cached: the cache does not know about the binaries that tests build and run.
define gotest
go tool gotestsum --format pkgname --format-hide-empty-pkg --hide-summary=skipped --jsonfile bin/$(1).json --packages "$(2)" -- -count=1 -timeout $(TESTTIME) $(3)
@go run ./e2e/testreport run bin/$(1).json
endef

test: ## the tests of all packages, with the race detector: all but what takes long (PKG=, RUN=)
	@hack/scripts/need test
	@$(MAKE) build
	$(call gotest,test,$(if $(filter ./...,$(PKG)),$$(go list ./... | grep -vE '($(subst $() ,|,$(BUILT:.%=%)))$$'),$(PKG)),-race \
		$(or $(RUN),-short))

test-all: ## make test, then make test-long
	@$(MAKE) test PKG=./... RUN=
	@$(MAKE) test-long

test-long: ## what make test leaves out (RACE=-race)
	@hack/scripts/need test
	@for program in kube-apiserver versitygw; do go run ./e2e/cluster/binaries/build $$program >/dev/null; done
	$(call gotest,test-slow,$$(go run ./e2e/testreport long packages),$(RACE) -run "$$(go run ./e2e/testreport long pattern)")
	$(call gotest,test-built,$(BUILT),-race)

test-nightly: ## the long tests with the race detector, and the random tests at full size; it takes hours, and CI runs short forms
	$(MAKE) test-long RACE=-race
	go test ./sidecar/replication -count=1 -timeout 12h -args -seeds=12 -points=1000 -sim=30
	go test ./sidecar/replication/journal -count=1 -timeout 12h -args -seeds=100
	$(MAKE) sim SEEDS=10000 FROM=$$(date +%s)
	$(MAKE) crash planted powercut fsx storm replication block
	go test ./tiering/catalogue ./tiering/cold ./tiering/ship ./tiering/group -count=1 -timeout 12h -args -seeds=1000

test-report: # for CI: every test that `make test` deferred has passed in another run
	@go run ./e2e/testreport all bin/test*.json $(wildcard bin/e2e.json)

image: ## bin/remora-image.tar: the image for all architectures, reproducible, without Docker (IMAGE=, ARCH=)
	@hack/scripts/need build
	go run ./hack/image/build -name $(IMAGE) -arch $(ARCH) -ldflags "$(STAMP)" -o bin/remora-image.tar

release: ## bin/release: programs, image, Helm chart, manifests, SBOM and checksums of a VERSION=v0.2.0; the same commit makes the same bytes (ARCH=)
	@hack/scripts/need build
	go run ./hack/release -version '$(VERSION)' -arch '$(ARCH)' -o bin/release

cluster: ## a real Kubernetes of three nodes on this machine; the first time it is built from its Go modules, which takes minutes
	@hack/scripts/need cluster
	@go build -o bin/cluster ./e2e/cluster
	bin/cluster up

cluster-down: ## stop it; nothing of it is left but the programs in the cache
	@go build -o bin/cluster ./e2e/cluster
	bin/cluster down

e2e: ## tests in a real Kubernetes: the cluster of `make cluster`, or that of KUBECONFIG (RUN='-run TestStatefulSet', ARGS='-kills=3')
	@hack/scripts/need cluster
	@[ -n "$${KUBECONFIG:-}" ] || $(MAKE) cluster
	@$(MAKE) build image ARCH=$$(go env GOARCH) IMAGE=remora:dev,remora:dev-next
	go vet -tags kube ./e2e/kube/...
	go run ./hack/chartgen -kubectl "$$(go run ./e2e/cluster/binaries/build kube)/kubectl" -check
	go tool gotestsum --format standard-verbose --jsonfile bin/e2e.json --rerun-fails=$(RETRIES) --packages ./e2e/kube -- \
		-tags kube -count=1 -timeout 3h $(RUN) -args $(ARGS)
	@go run ./e2e/testreport run bin/e2e.json

e2e-short: ## what CI runs of it, on a new cluster of this machine that is gone afterwards; a cluster that does not come up fails it
	@hack/scripts/need cluster
	@go build -o bin/cluster ./e2e/cluster
	@unset KUBECONFIG; trap 'bin/cluster down' EXIT; bin/cluster down; bin/cluster up; $(MAKE) e2e RUN='-run "^($(SHORT))"' ARGS='-kills=3 -rounds=1'

bench: ## compare a volume with a plain directory of the same disk, and with an unsealed one (BENCH='-only w1 -rounds 5')
	@hack/scripts/need bench
	@$(MAKE) build
	go build -o bin/bench ./e2e/bench
	bin/bench $(BENCH)
	@[ -n '$(BENCH)' ] || bin/bench -against unsealed -only w1,w2,w4,w5 -json bin/bench-sealing.json

crash: ## crash random histories at POINTS points of a simulated disk (SEED= repeats one)
	go test ./sidecar/replication -run '^TestCrashPoints(OfDevices|OfSnapshots)?$$' -v -count=1 -timeout 24h -points $(POINTS) $(if $(SEED),-seed $(SEED))
	go test ./cachefs/store -run '^TestCrashWhileFrozen$$' -count=1 -timeout 24h -points $(POINTS) $(if $(SEED),-seed $(SEED))

planted: ## plant bugs in the code, one at a time; the crash points must find each
	go test -tags planted ./cluster/controller/rules ./tiering/catalogue ./tiering/snapshot ./sidecar/replication -run '^TestPlanted' -v -count=1 -timeout 2h

sim: ## simulate SEEDS groups of replicas with all faults, from the seed FROM on (SEED= repeats one, and tells its story; TWICE=1)
	@[[ '$(SEEDS)' =~ ^[1-9][0-9]*$$ && '$(FROM)$(SEED)' =~ ^[0-9]+$$ ]] || \
		{ echo 'make sim: SEEDS=$(SEEDS) FROM=$(FROM) SEED=$(SEED): want numbers, of seeds at least 1: make sim SEEDS=500 FROM=1' >&2; exit 2; }
	go test ./sidecar/replication -run '^TestSimulation$$' -v -count=1 -timeout 24h -args -sim $(SEEDS) -sim-from $(FROM) \
		$(if $(SEED),-sim-seed $(SEED)) $(if $(TWICE),-sim-twice)

posix: ## what POSIX promises of names, modes, owners, times and errors: on ext4, XFS, a volume, and a volume whose sidecar is killed
	@hack/scripts/need test
	go test ./e2e/conformance -run '^TestRuler$$' -count=1 -v
	go test ./e2e -run '^Test(Posix|Conformance|ConformanceDeath)$$' -count=1 -v -args -many-links

failover: ## the node of a volume with SIZE MiB and FILES files fails ROUNDS times; until it is mounted elsewhere (CHANGED= MiB: a disk comes back)
	@hack/scripts/need bench
	@$(MAKE) build
	go build -o bin/bench ./e2e/bench
	bin/bench failover -rounds $(or $(ROUNDS),20) -size $(or $(SIZE),10) -files $(or $(FILES),0) -changed $(or $(CHANGED),0)

bench-commit: ## a commit of three replicas without the kernel, beside three bare logs (ROUNDS=3 FOR=3s PEERS=tmpfs or disk, COUNT=1: instructions, switches, objects)
	go test ./e2e/bench/commit -run '^TestCommit$$' -v -count=1 -timeout 1h -args -rounds $(or $(ROUNDS),3) -for $(or $(FOR),3s) -peers $(or $(PEERS),tmpfs) -depths 1,4,16 $(if $(COUNT),-instructions)

bench-tiering: ## snapshots of a PostgreSQL directory beside restic, cold reads beside minio-go, in one bucket: time and bytes (SCALE=45 of pgbench)
	@hack/scripts/need bench-tiering
	@$(MAKE) build ALSO=./e2e/gateway/with-bucket
	@go run ./e2e/cluster/binaries/build versitygw >/dev/null
	e2e/bench/tiering.sh
	go test -tags tiering ./e2e -run '^Test(Tiering|LazyRestore)' -v -count=1 -timeout 30m -args -lazy-scale=$(or $(SCALE),45)

bench-catchup: ## on a quiet machine: replicas under flat-out writes, slow and frozen followers, rebuilds (RUN=, ARGS='-load-for=10m -fs=ext4')
	@hack/scripts/need test
	go test -tags catchup ./e2e -count=1 -v -timeout 6h $(or $(RUN),-run '^TestCatchUp') -args $(ARGS)

bench-small-files: ## CPU time of the bucket commands at 30,000 and 300,000 small files (ARGS='-small-files 10000 -small-rounds 5')
	@hack/scripts/need test
	go test -tags smallfiles ./e2e -run '^TestSmallFileCPU$$' -count=1 -v -timeout 3h -args $(ARGS)

extremes: ## 100,000 open files, a directory of a million entries, a killed write of 1 GiB
	@hack/scripts/need test
	go test ./e2e -run '^Test(ManyOpenFiles|LargeDirectory|KilledInAWrite)$$' -count=1 -v -timeout 60m -args -open-files=100000 -entries=1000000

storm: ## kill -9 the sidecar KILLS times under pgbench, random I/O and a metadata storm; prints the longest pause
	@hack/scripts/need test
	go test ./e2e -run '^TestStorm$$' -count=1 -v -timeout 60m -args -kills=$(KILLS)

fsx: ## OPS random calls on each of SEEDS files, and on trees, compared with a model; kills the sidecar KILLS times in each test (SEED=)
	@hack/scripts/need test
	go test ./e2e/fsx -count=1 -v -parallel 1 -timeout 6h -args -seeds=$(SEEDS) -ops=$(OPS) -kills=$(KILLS) -names=$(OPS) \
		-rounds=$$((($(SEEDS) + 3) / 4)) $(if $(SEED),-seed=$(SEED))

replication: ## pgbench on three copies for MINUTES while replicas are killed, paused, cut off and restarted; then its node fails (SEED=)
	@hack/scripts/need test
	go test ./e2e -run '^TestPostgresThreeCopies$$' -count=1 -v -timeout 12h -args -minutes=$(MINUTES) $(if $(SEED),-fault-seed=$(SEED))

powercut: ## cut the power of ext4 IMAGES times and of XFS a fifth of that, shut them down, let their disks fail (SEED=)
	@hack/scripts/need test
	go test ./e2e/powercut -count=1 -v -timeout 6h -args -images=$(IMAGES) -xfs-images=$$(($(IMAGES) / 5)) -shutdowns=50 -faults=100 -steps=300 \
		$(if $(SEED),-seed=$(SEED))

block: ## block volumes: KILLS of the sidecar and a fifth as many lost nodes under pgbench, IMAGES power cuts, MINUTES at a memory limit
	@hack/scripts/need test
	go test ./e2e -run '^TestBlock' -count=1 -v -timeout 12h -args -block-kills=$$(($(KILLS) / 2)) -block-losses=$$(($(KILLS) / 10)) -dirty=$(MINUTES)m
	go test ./e2e/powercut -run '^TestPowerCutsBlock$$' -count=1 -v -timeout 6h -args -block-images=$$(($(IMAGES) / 2))

realwork: ## Linux and PostgreSQL untarred, built, diffed, in git and rsync on a volume, PostgreSQL's own tests, an LSM tree (WORK=TestTrees)
	@hack/scripts/need realwork
	go vet -tags realwork ./e2e
	go test -tags realwork ./e2e -run '^($(WORK))$$' -v -count=1 -timeout 4h -args -lsm=5000 \
		-linux="$$(ls /usr/src/linux-source-*.tar.xz | tail -n 1)" -postgres="$$(hack/scripts/sources postgresql-$$(ls /usr/lib/postgresql | sort -V | tail -n 1) .cache/sources)"

admission: ## what an admission costs: latency at 50 pods/s, memory and processor time of `remora webhook`, asked as an API server asks it
	go vet -tags load ./webhook/admission
	go test -tags load ./webhook/admission -run '^TestLoad$$' -count=1 -v -timeout 10m -args -load=60s

kernels: ## what works on Debian's kernels 5.10, 6.1 and 6.12, each started in qemu: a table (SUITES=bookworm for one)
	@hack/scripts/need kernels
	@$(MAKE) build
	hack/scripts/kernels $(SUITES)

fuzz: ## every fuzz target for FUZZTIME each
	@hack/scripts/fuzz $(FUZZTIME)

clean: ## remove what was built; data of `make dev` stays
	rm -rf bin .cache

# --- make check: every step can be run alone ------------------------------------------------------------------------------

STEPS := fmt vet staticcheck errorlint arrows apidiff vulns tidy generate docs readme
.PHONY: $(STEPS)

check: ## gofmt, vet, staticcheck, errorlint, import layers, Go API compatibility, known vulnerabilities, go mod tidy, go generate, the docs' links and tables, the README's commands
	@hack/scripts/need check
	@failed=; for step in $(STEPS); do echo "check: $$step"; $(MAKE) $$step || failed="$$failed $$step"; done; \
	if [ -n "$$failed" ]; then echo "check: FAILED:$$failed (run one alone: make STEP)" >&2; exit 1; fi; echo "check: ok"

fmt:
	@out=$$(git ls-files -z --cached --others --exclude-standard '*.go' | xargs -0 -r ls -d 2>/dev/null | \
		xargs -r "$$(go env GOROOT)/bin/gofmt" -l); \
	if [ -n "$$out" ]; then echo "not gofmt'ed: run gofmt -w on"; echo "$$out"; exit 1; fi

vet:
	@go vet ./...

staticcheck:
	@go tool staticcheck ./...

errorlint:
	@go tool go-errorlint ./...

arrows: # of docs/architecture.md; without a readable configuration depguard would check something else, and pass
	@out=$$(go tool depguard ./... 2>&1) && status=0 || status=$$?; [ -z "$$out" ] || echo "$$out"; \
	case "$$out" in *"default configuration"*) status=1;; esac; exit $$status

apidiff:
	@hack/scripts/apidiff

vulns:
	@hack/scripts/vulns $(VULNDB)

tidy:
	@go mod tidy -diff

generate: # nothing that go generate writes may differ from what is here; works in a tree with changes of your own, too
	@state() { git diff HEAD --binary; git ls-files -z --others --exclude-standard | xargs -0 -r sha256sum; }; \
	before=$$(state | sha256sum); go generate ./...; \
	if [ "$$before" != "$$(state | sha256sum)" ]; then echo "go generate changed files:"; git status --short; exit 1; fi

docs: # links, commands, and the tables of flags, annotations and metrics; with -race, which make test has compiled already
	@go test -race ./cmd/remora ./webhook/spec ./hack/docgen -run '^Test(Links|NamedPages|Commands|Flags|(Class)?Documented|MetricsPage)$$'

readme: # types what README.md tells a new user to type on one machine, in a copy of this tree; needs root and /dev/fuse
	@go vet -tags readme ./e2e/readme
	@go test -tags readme ./e2e/readme -count=1 -timeout 15m

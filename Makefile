# Everything that is done with this repository. `make` alone lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Where binaries go; `make build BIN=/somewhere` puts them elsewhere.
BIN := bin
DIST := dist
# Where `make run` keeps its cluster.
RUN := run

# The same for all that is built, checked and tested, so that each package is compiled once.
export CGO_ENABLED := 0
export GOFLAGS := $(filter-out -trimpath,$(GOFLAGS)) -trimpath

VERSION := $(or $(shell scripts/version.sh),$(error scripts/version.sh failed))
# -buildvcs=false: the version is stamped here, and a checkout that belongs to another user must build too.
GOBUILD := go build -buildvcs=false -ldflags "-s -w -X kineshim/internal/version.Version=$(VERSION)"
PRODUCTS := ./cmd/kineshim ./cmd/raftwitness ./cmd/shimctl
DEMO := ./integration/cmd/devcluster ./integration/cmd/kv
TOOLS := bin/tools
MANUAL := $(BIN)/tools/manual

PREFIX ?= /usr/local
ARCHS := amd64 arm64 armv7 armv6
FORMATS := deb rpm
# The contact in the packages. Set it to your own if you publish them.
MAINTAINER := kineshim maintainers <maintainers@kineshim.invalid>
# The environment of the scripts in deploy/.
quote = '$(subst ','\'',$(1))'
PACKAGING = $(foreach name,VERSION ARCHS FORMATS MAINTAINER PREFIX DESTDIR BIN URL KEY PASSPHRASE_FILE,$(name)=$(call quote,$($(name)))) \
	DIST="$$(realpath -m $(call quote,$(DIST)))" NFPM=$(TOOLS)/nfpm MANUAL=$(MANUAL)

# The product, and the modules of tests that need more than it may link.
MODULES := . integration/engine/oracle integration/engine/kubernetes integration/e2e/controlplane integration/engine/kinereleases integration/e2e/browser integration/site/csi deploy/oci

.PHONY: help
help: ## list the targets
	@echo "make TARGET"
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z0-9-]+):[^#]*## /\1\t/' | while IFS=$$'\t' read -r t d; do printf '  %-16s %s\n' "$$t" "$$d"; done

.PHONY: setup
setup: ## install PostgreSQL 14-18 if it is missing, check Go
	@scripts/setup.sh

.PHONY: setup-lab
setup-lab:
	@scripts/setup.sh lab

.PHONY: setup-all
setup-all:
	@scripts/setup.sh all

.PHONY: run
run: setup build ## start two data nodes and a witness on this machine, data in ./run (K3S=1: print the k3s command too)
	@exec $(BIN)/devcluster --dir $(RUN) $(if $(filter-out 0,$(K3S)),--k3s)

.PHONY: test
test: setup ## the quick tests, in about 5 minutes: units, the engine on PostgreSQL, simulated failures, a real cluster (TESTFLAGS=... is passed to go test)
	@scripts/in-memory.sh scripts/test.sh $(TESTFLAGS)

.PHONY: test-all
test-all: setup-all test ## make test, then all tests with servers and clusters, upgrades and the race detector; as root, it installs what they need
	@scripts/in-memory.sh scripts/test-rest.sh $(TESTFLAGS)

.PHONY: postgres-test
postgres-test: ## the tests that use PostgreSQL, on VERSIONS="14 15 16 17 18", unpacked from Debian's and conda-forge's packages if they aren't installed (PACKAGES="./failover/postgres/..." for some)
	@scripts/in-memory.sh scripts/postgres-test.sh "$(or $(VERSIONS),14 15 16 17 18)" $(TESTFLAGS)

.PHONY: postgres-upgrade-test
postgres-upgrade-test: setup ## move databases, and as root whole clusters under load, from one major version of PostgreSQL to another: PAIRS="15:17 17:18 18:17 17:15"
	@scripts/in-memory.sh scripts/postgres-upgrade-test.sh "$(or $(PAIRS),15:17 17:18 18:17 17:15)" $(TESTFLAGS)

.PHONY: backup-test
backup-test: ## backups on real servers: SeaweedFS and rclone from conda-forge (or in BACKUP_SERVERS=prefix), and OpenSSH; ROUNDS=n of random faults, from SEED=n; COST=1 measures instead
ifneq ($(filter-out 0,$(COST)),)
	@KINESHIM_COST=1 go test -p 1 ./backup ./integration/e2e -run '^TestBackupCost_' -count=1 -timeout 1h -v $(TESTFLAGS)
else
	@KINESHIM_ROUNDS=$(ROUNDS) KINESHIM_SEED=$(SEED) scripts/backup-test.sh $(TESTFLAGS)
endif

.PHONY: build
build: $(MANUAL) ## build kineshim, raftwitness, shimctl, and devcluster and kv to try them with, into bin/
	@mkdir -p $(BIN)
	@echo "build $(VERSION) into $(BIN)/"
	@$(GOBUILD) -o $(BIN)/ $(PRODUCTS) $(DEMO)

# Under sudo, which usually has no Go on its PATH, it takes the programs from an earlier make build.
.PHONY: install
install: ## install what the packages contain, with users and services: PREFIX=/usr/local, DESTDIR=, ONLY=kineshim or ONLY=raftwitness
	@built() { [[ -x $(MANUAL) && $$($(BIN)/kineshim --version 2>&1) == "$(VERSION)" ]]; }; \
	if ! command -v go >/dev/null; then \
		built || { echo "Go is not on the PATH, and $(VERSION) is not built. Run: make build && sudo make install" >&2; exit 1; }; \
	elif [[ -z $${SUDO_USER:-} ]] || ! built; then \
		$(MAKE) --no-print-directory build DEMO= $(if $(filter raftwitness,$(ONLY)),PRODUCTS=./cmd/raftwitness); \
	fi
	@$(PACKAGING) deploy/packages/install-tree.sh install $(or $(ONLY),kineshim raftwitness)

.PHONY: uninstall
uninstall: ## stop the services and remove what make install installed, except data, configuration and users
	@$(PACKAGING) deploy/packages/install-tree.sh uninstall $(or $(ONLY),kineshim raftwitness)

.PHONY: cross
cross: ## build the programs for ARCHS="amd64 arm64 armv7 armv6" into dist/
	@$(if $(filter-out amd64 arm64 armv7 armv6,$(ARCHS)),$(error ARCHS can have amd64, arm64, armv7 and armv6))
	@for arch in $(ARCHS); do \
		goarch=$$arch; goarm=; \
		if [[ $$arch == armv* ]]; then goarch=arm; goarm=$${arch#armv}; fi; \
		echo "build $(VERSION) for linux-$$arch"; \
		mkdir -p "$(DIST)/linux-$$arch"; \
		GOOS=linux GOARCH=$$goarch GOARM=$$goarm $(GOBUILD) -o "$(DIST)/linux-$$arch/" $(PRODUCTS); \
	done

.PHONY: packages
packages: cross $(TOOLS)/nfpm $(MANUAL) ## build packages of kineshim and raftwitness in dist/: ARCHS as for cross, FORMATS="deb rpm"
	@$(if $(filter-out deb rpm,$(FORMATS)),$(error FORMATS can have deb and rpm))
	@$(PACKAGING) deploy/packages/build.sh

.PHONY: repository
repository: ## build signed apt and rpm repositories and install.sh in dist/repository: URL=where you publish it, KEY=OpenPGP secret key file; ARCHS and FORMATS as for packages
	@$(PACKAGING) deploy/repository/build.sh --check
	@$(MAKE) --no-print-directory packages
	@$(PACKAGING) deploy/repository/build.sh

.PHONY: packages-test
packages-test: $(TOOLS)/nfpm $(MANUAL) ## run lintian, and install, upgrade and remove the packages with apt, dnf and zypper in a separate Debian, as root (needs debootstrap); kept in ROOT=/tmp/kineshim-packages
	@$(MAKE) --no-print-directory cross ARCHS=amd64
	@$(PACKAGING) deploy/packages/test.sh "$(or $(ROOT),/tmp/kineshim-packages)"

.PHONY: image
image: $(TOOLS)/oci ## build the container image of raftwitness in dist/, without a container engine: ARCHS as for cross
	@$(MAKE) --no-print-directory cross PRODUCTS=./cmd/raftwitness
	@$(TOOLS)/oci -dist "$(DIST)" -version "$(VERSION)" -created "$$(scripts/version.sh --time)" $(ARCHS)

.PHONY: image-test
image-test: setup-lab build image ## check the image, and run it as a cluster's witness, as root (needs skopeo, umoci and runc)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" deploy/oci/test.sh $(TOOLS)/oci "$(DIST)" $(ARCHS)

$(TOOLS)/oci: $(wildcard deploy/oci/*.go deploy/oci/go.*)
	@go -C deploy/oci build -buildvcs=false -o "$(abspath $@)" .
	@touch $@

$(MANUAL): $(wildcard scripts/manual/*.go) go.mod
	@go build -buildvcs=false -o $@ ./scripts/manual
	@touch $@

# Without a cache, staticcheck collects garbage for three quarters of its time if it may.
.PHONY: lint
lint: $(TOOLS)/staticcheck ## gofmt, wording, line length, go vet and staticcheck
	@scripts/wording.sh
	@bad=$$(gofmt -l .); if [[ -n $$bad ]]; then echo "not formatted, run gofmt -w:"; echo "$$bad"; exit 1; fi
	@for module in $(MODULES); do echo "go vet $$module/..."; go -C $$module vet ./... || exit 1; done
	@echo "staticcheck ./..."; GOGC=off GOMEMLIMIT=2GiB $(TOOLS)/staticcheck ./...

.PHONY: proto
proto: $(TOOLS)/staticcheck ## generate Go code from proto/*.proto (needs protoc: apt-get install protobuf-compiler)
	@command -v protoc >/dev/null || { echo "protoc is missing: apt-get install protobuf-compiler" >&2; exit 1; }
	PATH="$(CURDIR)/$(TOOLS):$$PATH" protoc -I proto --go_out=proto --go_opt=paths=source_relative \
		--go-grpc_out=proto --go-grpc_opt=paths=source_relative kineshim.proto alarms.proto lost_writes.proto api_servers.proto \
		settings.proto workloads.proto shutdown.proto backup.proto

# One command builds all tools at the versions of scripts/tools/go.mod; staticcheck stands for them.
$(TOOLS)/staticcheck: scripts/tools/go.mod scripts/tools/go.sum
	@echo "build the tools into $(TOOLS)/"
	@GOBIN="$(CURDIR)/$(TOOLS)" go -C scripts/tools install tool
	@touch $@

# A module of its own: it needs more than all the others.
$(TOOLS)/nfpm: scripts/tools/nfpm/go.mod scripts/tools/nfpm/go.sum
	@echo "build nfpm into $(TOOLS)/"
	@GOBIN="$(CURDIR)/$(TOOLS)" go -C scripts/tools/nfpm install tool
	@touch $@

.PHONY: surface
surface: ## for RELEASE=1.2.0, list what the code here offers in testkit/surface/: from then on tests fail when any of it is taken away
	@[[ -n "$(RELEASE)" ]] || { echo "which release? make surface RELEASE=1.2.0" >&2; exit 1; }
	@read=$$(mktemp); trap 'rm -f "$$read"' EXIT; \
		KINESHIM_SURFACE="$$read" go test -count=1 -run '^TestReleasesAreKept$$' ./cmd/... ./failover/... ./internal/health/alarm ./proto ./raftwitness/...; \
		LC_ALL=C sort -u "$$read" >"testkit/surface/$(RELEASE).txt"

.PHONY: failover-bench
failover-bench: setup build ## time failovers: ROUNDS=50 per kind, KINDS=kill-group,kill-node,kill-postgres,silent,switchover, KEYS=n keys in the store, BUSY=10m all cores busy first, results in OUT=failover.jsonl
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/failoverbench
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" $(BIN)/failoverbench --rounds $(or $(ROUNDS),50) --out $(or $(OUT),failover.jsonl) $(if $(KINDS),--kinds $(KINDS)) $(if $(KEYS),--keys $(KEYS)) $(if $(BUSY),--busy $(BUSY))

.PHONY: bench
bench: setup build ## kineshim beside etcd and kine: QUICK=1 for what is to be reached, in 6 minutes; FLUSH=5ms with that delay for each fsync; STEADY=30m with a Kubernetes-shaped load; BEFORE=commit beside that version instead; results in OUT=bench.jsonl
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/peerbench ./integration/cmd/kineserver
	@$(if $(BEFORE),scripts/build-commit.sh "$(BEFORE)" "$(BIN)/before",go -C integration/benchmark/peers build -buildvcs=false -ldflags "-s -w" -o "$(abspath $(BIN))/etcd" go.etcd.io/etcd/server/v3)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" $(BIN)/peerbench --out $(or $(OUT),bench.jsonl) $(if $(FLUSH),--flush $(FLUSH)) $(if $(STEADY),--steady $(STEADY)) $(if $(filter-out 0,$(QUICK)),--quick) $(if $(BEFORE),--before "$(abspath $(BIN))/before") $(BENCHFLAGS)

.PHONY: sim
sim: ## run the real agent and voter through random faults for MINUTES=1, from FROM=seed; SEED=n repeats one schedule; MUTANTS=1 breaks each rule in turn; COVER=1 measures coverage
ifneq ($(filter-out 0,$(MUTANTS)),)
	@SIM_MUTANTS=1 go test ./integration/sim -run 'TestMutantsAreKilled$(if $(MUTANT),/^$(MUTANT)$$)' -count=1 -timeout 2h -v $(TESTFLAGS)
else ifneq ($(filter-out 0,$(COVER)),)
	@for packages in ./failover,$$(echo ./failover/{actions,control,datanode,decide,gate,observe,peer,report,state,pgupgrade/cutover} | tr ' ' ,) ./raftwitness/election; do \
		go test ./integration/sim -run TestSimulation -count=1 -coverpkg "$$packages"; done
else
	@SIM_MINUTES=$(or $(MINUTES),1) SIM_FROM=$(FROM) SIM_SEED=$(SEED) go test ./integration/sim -run TestExplore -count=1 -timeout 0 -v $(TESTFLAGS) | grep -vE '^ *(=== |--- PASS)'
endif

.PHONY: e2e
e2e: setup ## Kubernetes' own storage tests (also part of `make test-all`; OLDER=1 takes an older release), then a real control plane that moves from kine into kineshim, through a failover, and out again: ONLY=storage or ONLY=move for one of them, OBJECTS=2000, SOURCE=mysql://... instead of SQLite
	@[[ "$(ONLY)" =~ ^(storage|move)?$$ ]] || { echo "ONLY is storage or move" >&2; exit 1; }
	@[[ "$(ONLY)" == move ]] || OLDER="$(OLDER)" integration/engine/kubernetes/run.sh $(TESTFLAGS)
	@[[ "$(ONLY)" == storage ]] || OBJECTS="$(OBJECTS)" SOURCE="$(SOURCE)" integration/e2e/controlplane/run.sh $(TESTFLAGS)

.PHONY: kine-releases kines
kines: kine-releases
kine-releases: setup ## hand the table over between kineshim and nine releases of kine, 0.9 to 0.17, and back (three of them are part of `make test-all`)
	@KINESHIM_LONG=1 go test ./integration/engine/handover -run TestEveryReleaseOfKine -count=1 -timeout 30m -v $(TESTFLAGS)

.PHONY: upgrade-test
upgrade-test: setup build ## clusters of released versions change to this one and back: every order, failovers between, under load (a part of it is in `make test-all`)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_LONG=1 go test ./integration/e2e/upgrade -count=1 -timeout 3h -v $(TESTFLAGS)

.PHONY: damage-test
damage-test: setup build ## damage a file of one member in CASES=150 generated ways, starting from SEED=1, and in fixed scenarios, on CLUSTERS=2 at a time (a few are part of `make test-all`); COST=1 measures the scrub instead
ifneq ($(filter-out 0,$(COST)),)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_COST=1 go test ./integration/e2e -run '^TestScrubCost_' -count=1 -timeout 1h -v $(TESTFLAGS)
else
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_LONG=1 KINESHIM_CASES=$(or $(CASES),150) KINESHIM_SEED=$(SEED) scripts/in-memory.sh go test ./integration/e2e/diskfaults -count=1 -parallel $(or $(CLUSTERS),2) -timeout 12h -v $(TESTFLAGS)
endif

.PHONY: soak
soak: setup-lab build ## NEMESIS=2h of it, simulated failures (MINUTES=30), then failover tests many times over (ROUNDS=10), the oracle's random sequences (CHECKS=100000), an hour of steady writes, requests while connections are lost, linearizability across hundreds of seeded failures, the cluster's mutants, and fuzzing (FUZZTIME=5m for each target)
	@$(MAKE) --no-print-directory nemesis NEMESIS=$(or $(NEMESIS),2h)
	@$(MAKE) --no-print-directory sim MINUTES=$(or $(MINUTES),30)
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/engineserver
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_LONG=1 KINESHIM_ROUNDS=$(or $(ROUNDS),10) go test ./integration/e2e -count=1 -timeout 24h -v $(TESTFLAGS)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" ORACLE_CHECKS=$(or $(CHECKS),100000) go -C integration/engine/oracle test -count=1 -timeout 24h -v $(TESTFLAGS) ./...
	@KINESHIM_LONG=1 go test ./testkit/enginehost ./kineshim/kinetable -count=1 -timeout 24h -v $(TESTFLAGS)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" DBFAULTS_TRIES=10000 DBFAULTS_SEQUENCES=1000 DBFAULTS_KILLS=1000 go test ./integration/engine/dbfaults -count=1 -timeout 24h -v $(TESTFLAGS)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_LONG=1 go test ./integration/nemesis -count=1 -timeout 24h -v $(TESTFLAGS)
	@$(MAKE) --no-print-directory fuzz FUZZTIME=$(or $(FUZZTIME),5m)

.PHONY: fuzz
fuzz: ## random inputs for whatever reads from the network or from disk: FUZZTIME=30s for each target, one after the other
	@scripts/fuzz.sh $(or $(FUZZTIME),30s)

.PHONY: nemesis
nemesis: setup-lab build ## random failures of a cluster on three hosts, as root: SEED=n, NEMESIS=5m, BURST=n that one of the seed only, PLAN=file instead of a seed, RACE=1 nodes with the race detector; evidence in OUT=/tmp/kineshim-nemesis
	@$(if $(filter-out 0,$(RACE)),mkdir -p "$(BIN)/race" && CGO_ENABLED=1 go build -race -buildvcs=false -o "$(BIN)/race/" ./cmd/kineshim ./cmd/raftwitness)
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/nemesis
	@KINESHIM_BIN_DIR="$(abspath $(BIN))$(if $(filter-out 0,$(RACE)),/race)" $(BIN)/nemesis --for $(or $(NEMESIS),5m) $(if $(OUT),--out $(OUT)) $(if $(SEED),--seed $(SEED)) $(if $(BURST),--burst $(BURST)) $(if $(PLAN),--plan $(PLAN)) $(NEMESISFLAGS)

.PHONY: lab
lab: setup-lab build ## the failure matrix for real, as root: ROW=19 (or 19,53a) for some rows, QUICK=1 for the quick ones; stories and logs in OUT=/tmp/kineshim-lab
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/lab
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" $(BIN)/lab $(if $(OUT),--out $(OUT)) $(if $(ROW),--rows $(ROW)) $(if $(filter-out 0,$(QUICK)),--quick) $(LABFLAGS)

SITE_FILES := /var/tmp/kineshim-site
SITE := K3S="$(K3S)" scripts/site-test.sh $(SITE_FILES) $(BIN)/site

.PHONY: site-test
site-test: setup-lab ## run the manual's commands on hosts that boot systemd, with the packages and Kubernetes, as root: ONLY=Quickstart for some tests, K3S=/path/to/k3s instead of the stand-in, HOLD=10m keeps each site running
	@SITE_HOLD=$(HOLD) $(SITE) $(if $(ONLY),-run '$(ONLY)') $(TESTFLAGS)

.PHONY: workloads-bench
workloads-bench: setup-lab ## how long applications are down after a power cut in such a site, in ROUNDS=5 of three cases
	@ROUNDS=$(or $(ROUNDS),5) $(SITE) -run TestPowerCutBenchmark

.PHONY: site
site: setup-lab ## such a site to try things by hand, for HOLD=1h, set up to STAGE=packages, cluster, k3s or shop (applications, Traefik and power switches)
	@SITE_HOLD=$(or $(HOLD),1h) SITE_STAGE=$(or $(STAGE),k3s) $(SITE) -run TestSandbox

.PHONY: lab-clean
lab-clean: ## remove what killed labs have left: namespaces, mounts, processes, directories
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/lab
	@$(BIN)/lab --clean

.PHONY: clean
clean: ## stop the cluster of `make run`; remove run/, bin/, dist/
	@scripts/clean.sh $(RUN)
	@rm -rf $(BIN) $(DIST)

# The targets that most people need. scripts/make/ has the others, and `make help-all` lists them.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Where binaries go; `make build BIN=/somewhere` puts them elsewhere.
BIN := bin
DIST := dist
# Where `make run` keeps its cluster.
RUN := run

quote = '$(subst ','\'',$(1))'

# The same for all that is built, checked and tested, so that each package is compiled once.
export CGO_ENABLED := 0
export GOFLAGS := $(or $(shell scripts/go-flags.sh $(call quote,$(GOFLAGS))),$(error scripts/go-flags.sh failed))
# A plain go test skips the slow tests. Each target selects its own.
export KINESHIM_SLOW := 1

# What we ship, and the tests of it, use a Go with the current security fixes, which Go downloads if
# necessary. GOTOOLCHAIN=local overrides that. All other targets use the installed Go.
SHIPPING := cross packages repository image vulncheck release-check packages-test image-test site-test site workloads-bench
$(SHIPPING): export GOTOOLCHAIN ?= go1.27.5

VERSION := $(or $(shell scripts/version.sh),$(error scripts/version.sh failed))
GOBUILD := go build -ldflags "-s -w -X kineshim/internal/version.Version=$(VERSION)"
PRODUCTS := ./cmd/kineshim ./cmd/raftwitness ./cmd/shimctl
DEMO := ./integration/cmd/devcluster ./integration/cmd/kv
TOOLS := bin/tools
MANUAL := $(BIN)/tools/manual
# It writes PROGRAM.licenses beside each program, because sudo make install usually has no Go.
LICENSES := $(BIN)/tools/licenses

PREFIX ?= /usr/local
ARCHS := amd64 arm64 armv7 armv6
FORMATS := deb rpm
# The contact in the packages. Set it to your own if you publish them.
MAINTAINER := kineshim maintainers <maintainers@kineshim.invalid>
# The environment of the scripts in deploy/.
PACKAGING = $(foreach name,VERSION ARCHS FORMATS MAINTAINER PREFIX DESTDIR BIN URL KEY PASSPHRASE_FILE,$(name)=$(call quote,$($(name)))) \
	DIST="$$(realpath -m $(call quote,$(DIST)))" NFPM=$(TOOLS)/nfpm MANUAL=$(MANUAL)

.PHONY: help help-all
help: LISTED := Makefile
help-all: LISTED = $(MAKEFILE_LIST)
help help-all:
	@echo "make TARGET"
	@sed -nE 's/^##@ /\n/p; s/^([a-z0-9-]+):[^#]*## /\1\t/p' $(LISTED) | awk -F '\t' '{ print (NF < 2 ? $$0 : sprintf("  %-16s %s", $$1, $$2)) }'
	@[[ $@ == help-all ]] || printf '\nmake help-all also lists the long test suites, the benchmarks and the release targets.\n'

.PHONY: build
build: $(MANUAL) $(LICENSES) ## build kineshim, raftwitness, shimctl, and devcluster and kv to try them with, into bin/
	@mkdir -p $(BIN)
	@echo "build $(VERSION) into $(BIN)/"
	@$(GOBUILD) -o $(BIN)/ $(PRODUCTS) $(DEMO)
	@$(if $(LICENSES),$(LICENSES) $(BIN) $(PRODUCTS))

.PHONY: run
run: setup build ## start two servers and a witness on this machine, data in ./run (K3S=1: print the k3s command too)
	@exec $(BIN)/devcluster --dir $(RUN) $(if $(filter-out 0,$(K3S)),--k3s)

.PHONY: test
test: setup ## the quick tests: units, the engine on PostgreSQL, simulated failures, a real cluster (TESTFLAGS=... is passed to go test)
	@scripts/in-memory.sh scripts/test.sh $(TESTFLAGS)

.PHONY: test-all
test-all: setup-all ## what CI runs: make test without -short, the tests of the harnesses, and a sample of the cluster tests; as root, it installs what they need
	@$(MAKE) --no-print-directory test FULL=1

# Without a cache, staticcheck collects garbage for three quarters of its time if it may.
.PHONY: lint
lint: setup-lint $(TOOLS)/staticcheck ## gofmt, wording, line length, shellcheck, a tidy go.mod, go vet and staticcheck
	@scripts/wording.sh
	@scripts/shellcheck.sh
	@go mod tidy -diff || { echo "go mod tidy -diff failed; if it printed a diff, run go mod tidy" >&2; exit 1; }
	@bad=$$(gofmt -l .); if [[ -n $$bad ]]; then echo "not formatted, run gofmt -w:"; echo "$$bad"; exit 1; fi
	@$(MAKE) --no-print-directory vet
	@echo "staticcheck ./..."; GOGC=off GOMEMLIMIT=2GiB $(TOOLS)/staticcheck ./...

# Under sudo, which usually has no Go on its PATH, it takes the programs from an earlier make build.
.PHONY: install
install: ## install what the packages contain, with users and services: PREFIX=/usr/local, DESTDIR=, ONLY=kineshim or ONLY=raftwitness
	@built() { [[ -x $(MANUAL) && -x $(LICENSES) && $$($(BIN)/kineshim --version 2>&1) == "$(VERSION)" ]]; }; \
	if ! command -v go >/dev/null; then \
		built || { echo "Go is not on the PATH, and $(VERSION) is not built. Run: make build && sudo make install" >&2; exit 1; }; \
	elif [[ -z $${SUDO_USER:-} ]] || ! built; then \
		$(MAKE) --no-print-directory build DEMO= $(if $(filter raftwitness,$(ONLY)),PRODUCTS=./cmd/raftwitness); \
	fi
	@$(PACKAGING) deploy/packages/install-tree.sh install $(or $(ONLY),kineshim raftwitness)

.PHONY: packages
packages: cross $(TOOLS)/nfpm $(MANUAL) ## build packages of kineshim and raftwitness in dist/: ARCHS as for cross, FORMATS="deb rpm"
	@$(if $(filter-out deb rpm,$(FORMATS)),$(error FORMATS can have deb and rpm))
	@$(PACKAGING) deploy/packages/build.sh

# The version that is installed from conda-forge if the PATH has no mdbook.
MDBOOK_VERSION := 0.5.2

.PHONY: docs
docs: ## build the manual as a website with search in dist/manual, and check its links (needs mdbook or micromamba)
	@mdbook=$$(command -v mdbook || scripts/conda-program.sh mdbook=$(MDBOOK_VERSION)); \
		go run ./scripts/book -mdbook "$$mdbook" -version "$$(<VERSION)" -out $(call quote,$(DIST)/manual)

.PHONY: clean
clean: ## stop the cluster of `make run`; remove run/, bin/, dist/
	@scripts/clean.sh $(RUN)
	@rm -rf $(BIN) $(DIST)

include $(addprefix scripts/make/,tools.mk suites.mk bench.mk release.mk)

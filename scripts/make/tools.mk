##@ Tools and generated code

.PHONY: setup
setup: ## install PostgreSQL 14-18 if it is missing, check Go
	@scripts/setup.sh

.PHONY: setup-lab
setup-lab:
	@scripts/setup.sh lab

.PHONY: setup-all
setup-all:
	@scripts/setup.sh all

.PHONY: setup-long
setup-long:
	@scripts/setup.sh long

.PHONY: setup-lint
setup-lint:
	@scripts/setup.sh lint

# These modules are separate because they need more than the product may link. The list omits
# integration/engine/kubernetes, which only compiles with the overlay of its run.sh.
OTHER_MODULES := integration/engine/oracle integration/e2e/controlplane integration/engine/kinereleases integration/e2e/browser integration/site/csi deploy/oci
changed = $(shell git diff --quiet $(call quote,$(VET_SINCE)) -- $(1) 2>/dev/null || echo $(1))

.PHONY: vet
vet: ## go vet on all modules; VET_SINCE=commit leaves out the separate modules that haven't changed since
	@for module in . $(foreach module,$(OTHER_MODULES),$(if $(VET_SINCE),$(call changed,$(module)),$(module))); do \
		echo "go vet $$module/..."; go -C $$module vet ./... || exit 1; done

# Not part of make lint: its result changes without a commit, and it needs the network.
.PHONY: vulncheck
vulncheck: ## report known vulnerabilities in the code that the programs call (needs vuln.go.dev, or DB=file:///a/copy)
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(if $(DB),-db $(call quote,$(DB))) $(PRODUCTS)

.PHONY: proto
proto: $(TOOLS)/staticcheck ## generate Go code from proto/*.proto (needs protoc: apt-get install protobuf-compiler)
	@command -v protoc >/dev/null || { echo "protoc is missing: apt-get install protobuf-compiler" >&2; exit 1; }
	PATH="$(CURDIR)/$(TOOLS):$$PATH" protoc -I proto --go_out=proto --go_opt=paths=source_relative \
		--go-grpc_out=proto --go-grpc_opt=paths=source_relative $(notdir $(wildcard proto/*.proto))

.PHONY: recording
recording: setup build ## record the README's failover again, on a temporary cluster like that of make run; use an idle machine
	@go build -buildvcs=false -o $(TOOLS)/record ./integration/cmd/record
	@exec $(TOOLS)/record -bin $(BIN) -out docs/start/failover.svg

$(MANUAL): $(wildcard scripts/manual/*.go) go.mod
	@go build -buildvcs=false -o $@ ./scripts/manual
	@touch $@

$(LICENSES): $(wildcard scripts/licenses/*.go) go.mod
	@go build -buildvcs=false -o $@ ./scripts/licenses
	@touch $@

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

$(TOOLS)/oci: $(wildcard deploy/oci/*.go deploy/oci/go.*)
	@go -C deploy/oci build -buildvcs=false -o "$(abspath $@)" .
	@touch $@

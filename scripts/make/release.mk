##@ Installation and releases

.PHONY: uninstall
uninstall: ## stop the services and remove what make install installed, except data, configuration and users
	@$(PACKAGING) deploy/packages/install-tree.sh uninstall $(or $(ONLY),kineshim raftwitness)

.PHONY: cross
cross: $(LICENSES) ## build the programs for ARCHS="amd64 arm64 armv7 armv6" into dist/
	@$(if $(filter-out amd64 arm64 armv7 armv6,$(ARCHS)),$(error ARCHS can have amd64, arm64, armv7 and armv6))
	@for arch in $(ARCHS); do \
		goarch=$$arch; goarm=; \
		if [[ $$arch == armv* ]]; then goarch=arm; goarm=$${arch#armv}; fi; \
		echo "build $(VERSION) for linux-$$arch, with $$(go env GOVERSION)"; \
		mkdir -p "$(DIST)/linux-$$arch"; \
		GOOS=linux GOARCH=$$goarch GOARM=$$goarm $(GOBUILD) -o "$(DIST)/linux-$$arch/" $(PRODUCTS); \
		GOOS=linux GOARCH=$$goarch GOARM=$$goarm $(LICENSES) "$(DIST)/linux-$$arch" $(PRODUCTS); \
	done

.PHONY: checksums
checksums: packages ## build the packages, and list the checksums of those in dist/ in dist/SHA256SUMS
	@cd $(call quote,$(DIST)) && sha256sum -- $(addprefix *.,$(FORMATS)) >SHA256SUMS

.PHONY: repository
repository: ## build signed apt and rpm repositories and install.sh in dist/repository: URL=where you publish it, KEY=OpenPGP secret key file; ARCHS and FORMATS as for packages
	@$(PACKAGING) deploy/repository/build.sh --check
	@$(MAKE) --no-print-directory packages
	@$(PACKAGING) deploy/repository/build.sh

.PHONY: image
image: $(TOOLS)/oci ## build the container image of raftwitness in dist/, without a container engine: ARCHS as for cross
	@$(MAKE) --no-print-directory cross PRODUCTS=./cmd/raftwitness
	@$(TOOLS)/oci -dist "$(DIST)" -version "$(VERSION)" -created "$$(scripts/version.sh --time)" $(ARCHS)

.PHONY: release-check
release-check: ## as root, run the long tests that have no result yet, or have failed: PART=core, breadth or soak; ONLY="areas, suites or tests", or ONLY=none for just the report; SINCE=commit repeats older results; MINUTES=n; logs in OUT=dist/release-check
	@go build -buildvcs=false -o $(TOOLS)/releasecheck ./scripts/releasecheck
	@KINESHIM_TEST_STRICT=1 KINESHIM_BIN_DIR="$(abspath $(BIN))/release-check" $(TOOLS)/releasecheck \
		-part $(call quote,$(PART)) -only $(call quote,$(ONLY)) -since $(call quote,$(SINCE)) \
		-minutes $(call quote,$(or $(MINUTES),0)) -out $(call quote,$(or $(OUT),$(DIST)/release-check))

.PHONY: surface
surface: ## for a release, list what the code here offers in testkit/surface/: from then on tests fail when any of it is taken away
	@lists=$$(mktemp -d); trap 'rm -rf "$$lists"' EXIT; \
		cp testkit/surface/stored.txt "$$lists"; \
		KINESHIM_SURFACE="$$lists" go test -count=1 -run '^TestReleasesAreKept$$' ./cmd/... ./postgres/... ./vip ./status/alarm ./proto ./raftwitness/...; \
		for list in manual stored wire; do LC_ALL=C sort -u "$$lists/$$list.txt" >"testkit/surface/$$list.txt"; done

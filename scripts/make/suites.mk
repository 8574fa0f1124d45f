##@ Test suites

# The tests that take an hour each.
ENDURANCE := ^TestMinuteCertificates_RenewedForAnHour$$|^TestTable_DoesNotGrowUnderSteadyWrites$$
LONG_TEST = KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_LONG=1 scripts/in-memory.sh go test -count=1 -timeout 3h

.PHONY: long-test
long-test: setup-long build ## the tests without clusters, with the cases that CI leaves out, such as slow voters and the fencing recipes
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/engineserver
	@$(LONG_TEST) -skip '$(ENDURANCE)|^TestEveryReleaseOfKine' $(TESTFLAGS) $$(for set in quick engines tools; do scripts/test-packages.sh $$set; done)
	@go -C integration/engine/oracle test -count=1 -timeout 1h $(TESTFLAGS) ./...

.PHONY: race-test
race-test: setup ## the unit tests of the concurrent packages with the race detector (needs a C compiler): ONLY=failover for one directory
	@packages=$$(scripts/test-packages.sh concurrent | grep $(call quote,^kineshim/$(ONLY))) || \
		{ echo "ONLY selects no concurrent package: name a directory, such as failover" >&2; exit 1; }; \
		CGO_ENABLED=1 scripts/in-memory.sh go test -race -short -vet=off $(TESTFLAGS) $$packages

.PHONY: cluster-test
cluster-test: setup-long build ## all tests of integration/e2e, lab and nemesis at full length, and the status page in Chromium; some need root
	@$(LONG_TEST) -p 1 -skip '$(ENDURANCE)' $(TESTFLAGS) ./integration/{e2e,lab,nemesis}
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" go -C integration/e2e/browser test -count=1 $(TESTFLAGS) ./...

.PHONY: endurance-test
endurance-test: setup build ## an hour of certificate renewals, beside an hour of writes and compactions
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_LONG=1 go test -count=1 -timeout 3h -p 2 -run '$(ENDURANCE)' $(TESTFLAGS) ./integration/e2e ./testkit/enginehost

.PHONY: sim
sim: ## run the real agent and voter through random faults for MINUTES=1, from FROM=seed; ONLY=short, long, honest or copied selects the histories; SEED=n repeats one schedule; MUTANTS=1 breaks each rule in turn; COVER=1 measures coverage
ifneq ($(filter-out 0,$(MUTANTS)),)
	@SIM_MUTANTS=1 go test ./integration/sim -run 'TestMutantsAreKilled$(if $(MUTANT),/^$(MUTANT)$$)' -count=1 -timeout 2h -v $(TESTFLAGS)
else ifneq ($(filter-out 0,$(COVER)),)
	@for packages in ./failover,$$(echo ./failover/{actions,control,datanode,decide,gate,observe,peer,report,state,cutover} | tr ' ' ,) ./raftwitness/election; do \
		go test ./integration/sim -run TestSimulation -count=1 -coverpkg "$$packages"; done
else
	@SIM_MINUTES=$(or $(MINUTES),1) SIM_FROM=$(FROM) SIM_SEED=$(SEED) go test ./integration/sim -run 'TestExplore/./$(ONLY)' -count=1 -timeout 0 -v $(TESTFLAGS) | grep -vE '^( *=== | +--- PASS)'
endif

.PHONY: explore
explore: ## search every placement of FAULTS=2 faults (1 to 3) in a model with the real rules; MUTANTS=1 requires that it finds the broken ones
ifneq ($(filter-out 0,$(MUTANTS)),)
	@SIM_MUTANTS=1 go test ./integration/sim -run 'TestModeledMutantsAreFound$(if $(MUTANT),/^$(MUTANT)$$)' -count=1 -timeout 2h -v $(TESTFLAGS)
else
	@[[ "$(FAULTS)" =~ ^[1-3]?$$ ]] || { echo "FAULTS is 1, 2 or 3" >&2; exit 1; }
	@KINESHIM_LONG=1 go test ./integration/explore -run '/faults=[1-$(or $(FAULTS),2)]' -count=1 -timeout 2h -v $(TESTFLAGS)
endif

.PHONY: lab
lab: setup-lab build ## the lab's rows of failures (integration/lab), on three hosts, as root: ROW=19 (or 19,53a) for some rows, QUICK=1 for the quick ones; stories and logs in OUT=/tmp/kineshim-lab
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/lab
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" $(BIN)/lab $(if $(OUT),--out $(OUT)) $(if $(ROW),--rows $(ROW)) $(if $(filter-out 0,$(QUICK)),--quick) $(LABFLAGS)

.PHONY: lab-clean
lab-clean: ## remove what killed labs have left: namespaces, mounts, processes, directories
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/lab
	@$(BIN)/lab --clean

.PHONY: nemesis
nemesis: setup-lab build ## random failures of a cluster on three hosts, as root: SEED=n, NEMESIS=5m, BURST=n that one of the seed only, PLAN=file instead of a seed, REMOTE=1 with a remote witness, RACE=1 nodes with the race detector; evidence in OUT=/tmp/kineshim-nemesis
	@$(if $(filter-out 0,$(RACE)),mkdir -p "$(BIN)/race" && CGO_ENABLED=1 go build -race -buildvcs=false -o "$(BIN)/race/" ./cmd/kineshim ./cmd/raftwitness)
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/nemesis
	@KINESHIM_BIN_DIR="$(abspath $(BIN))$(if $(filter-out 0,$(RACE)),/race)" $(BIN)/nemesis --for $(or $(NEMESIS),5m) $(if $(OUT),--out $(OUT)) $(if $(SEED),--seed $(SEED)) $(if $(BURST),--burst $(BURST)) $(if $(PLAN),--plan $(PLAN)) $(if $(filter-out 0,$(REMOTE)),--remote) $(NEMESISFLAGS)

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

.PHONY: e2e
e2e: setup ## Kubernetes' own storage tests (OLDER=1 takes an older release), then a real control plane that moves from kine into kineshim, through a failover, and out again: ONLY=storage or ONLY=move for one of them, OBJECTS=2000, SOURCE=mysql://... instead of SQLite
	@[[ "$(ONLY)" =~ ^(storage|move)?$$ ]] || { echo "ONLY is storage or move" >&2; exit 1; }
	@[[ "$(ONLY)" == move ]] || OLDER="$(OLDER)" integration/engine/kubernetes/run.sh $(TESTFLAGS)
	@[[ "$(ONLY)" == storage ]] || OBJECTS="$(OBJECTS)" SOURCE="$(SOURCE)" integration/e2e/controlplane/run.sh $(TESTFLAGS)

.PHONY: kine-releases kines
kines: kine-releases
kine-releases: setup ## hand the table over between kineshim and releases of kine from 0.9 to 0.18, and back
	@KINESHIM_LONG=1 go test ./integration/engine/handover -run TestEveryReleaseOfKine -count=1 -timeout 30m -v $(TESTFLAGS)

.PHONY: upgrade-test
upgrade-test: setup build ## the previous release's members change to this version and back, in every order; every release's cluster is upgraded with all members stopped, and its snapshots and backups are restored
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_LONG=1 go test ./integration/e2e/upgrade -count=1 -timeout 3h -v $(TESTFLAGS)

.PHONY: damage-test
damage-test: setup build ## CASES=150 generated cases with a damaged file and as many with healthy disks, starting from SEED=1, and fixed scenarios, on CLUSTERS=2 at a time (a few are part of `make test-all`); POSTGRES=18 unpacks and uses that version; COST=1 measures the scrub instead
ifneq ($(filter-out 0,$(COST)),)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_COST=1 go test -p 1 ./postgres/scrub ./integration/e2e -run '^TestScrubCost_' -count=1 -timeout 1h -v $(TESTFLAGS)
else
	@$(if $(POSTGRES),bin=$$(scripts/postgres-tree.sh $(POSTGRES) "$${TREES:-/var/tmp/kineshim-postgres}/$(POSTGRES)") && PATH="$$bin:$$PATH") \
		KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_LONG=1 KINESHIM_CASES=$(or $(CASES),150) KINESHIM_SEED=$(SEED) scripts/in-memory.sh go test ./integration/e2e/diskfaults -count=1 -parallel $(or $(CLUSTERS),2) -timeout 12h -v $(TESTFLAGS)
endif

.PHONY: postgres-test
postgres-test: ## the tests that use PostgreSQL, on VERSIONS="14 15 16 17 18", unpacked from Debian's and conda-forge's packages if they aren't installed (PACKAGES="./postgres/..." for some)
	@scripts/in-memory.sh scripts/postgres-test.sh "$(or $(VERSIONS),14 15 16 17 18)" $(TESTFLAGS)

.PHONY: promotion-test
promotion-test: ## as root, cut the power at each step of a promotion with recycled WAL, on VERSIONS="14 15 16 17 18"
	@KINESHIM_LONG=1 PACKAGES=./integration/promotion scripts/in-memory.sh scripts/postgres-test.sh "$(or $(VERSIONS),14 15 16 17 18)" $(TESTFLAGS)

.PHONY: postgres-upgrade-test
postgres-upgrade-test: setup ## move databases, and as root whole clusters under load, from one major version of PostgreSQL to another: PAIRS="15:17 17:18 18:17 17:15"
	@scripts/in-memory.sh scripts/postgres-upgrade-test.sh "$(or $(PAIRS),15:17 17:18 18:17 17:15)" $(TESTFLAGS)

.PHONY: backup-test
backup-test: ## backups on real servers: SeaweedFS and rclone from conda-forge (or in BACKUP_SERVERS=prefix), and OpenSSH; ROUNDS=n of random faults, from SEED=n; COST=1 measures instead
ifneq ($(filter-out 0,$(COST)),)
	@KINESHIM_COST=1 go test -p 1 ./backup ./volumes/capture ./integration/e2e -run '^TestBackupCost_' -count=1 -timeout 1h -v $(TESTFLAGS)
else
	@scripts/with-backup-servers.sh go test -count=1 -timeout 40m $(TESTFLAGS) ./integration/harness/backupservers ./volumes/...
	@scripts/with-backup-servers.sh scripts/newest-restic.sh go test -count=1 -timeout 40m $(TESTFLAGS) ./volumes/...
	@KINESHIM_ROUNDS=$(ROUNDS) KINESHIM_SEED=$(SEED) scripts/with-backup-servers.sh go test -count=1 -timeout 3h -run '^TestBackup(_|Servers_)' $(TESTFLAGS) ./integration/e2e
endif

.PHONY: packages-test
packages-test: $(TOOLS)/nfpm $(MANUAL) ## run lintian, and install, upgrade and remove the packages with apt, dnf and zypper in a separate Debian, as root (needs debootstrap); kept in ROOT=/tmp/kineshim-packages
	@$(MAKE) --no-print-directory cross ARCHS=amd64
	@$(PACKAGING) deploy/packages/test.sh "$(or $(ROOT),/tmp/kineshim-packages)"

.PHONY: image-test
image-test: setup-lab build image ## check the image, and run it as a cluster's witness, as root (needs skopeo, umoci and runc)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" deploy/oci/test.sh $(TOOLS)/oci "$(DIST)" $(ARCHS)

SITE_FILES := /var/tmp/kineshim-site
SITE := K3S="$(K3S)" K3S_INSTALLER="$(K3S_INSTALLER)" scripts/site-test.sh $(SITE_FILES) $(BIN)/site

.PHONY: site-test
site-test: setup-lab ## run the manual's commands on hosts that boot systemd, with the packages and Kubernetes, as root: ONLY=Quickstart for some tests, K3S=/path/to/k3s and K3S_INSTALLER=/path/to/install.sh instead of the stand-ins, HOLD=10m keeps each site running
	@SITE_HOLD=$(HOLD) $(SITE) $(if $(ONLY),-run '$(ONLY)') $(TESTFLAGS)

.PHONY: site
site: setup-lab ## such a site to try things by hand, for HOLD=1h, set up to STAGE=packages, cluster, k3s or shop (applications, Traefik and power switches)
	@SITE_HOLD=$(or $(HOLD),1h) SITE_STAGE=$(or $(STAGE),k3s) $(SITE) -run TestSandbox

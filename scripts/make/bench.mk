##@ Benchmarks

.PHONY: bench
bench: setup build ## kineshim beside etcd and kine: QUICK=1 for what is to be reached, in 6 minutes; FLUSH=5ms with that delay for each fsync; STEADY=60m with a Kubernetes-shaped load; AGE=120m on aged systems; BEFORE=commit beside that version instead; results in OUT=bench.jsonl
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/peerbench ./integration/cmd/kineserver
	@$(if $(BEFORE),scripts/build-commit.sh "$(BEFORE)" "$(BIN)/before",go -C integration/benchmark/peers build -buildvcs=false -ldflags "-s -w" -o "$(abspath $(BIN))/etcd" go.etcd.io/etcd/server/v3)
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" $(BIN)/peerbench --out $(or $(OUT),bench.jsonl) $(if $(FLUSH),--flush $(FLUSH)) $(if $(AGE),--age $(AGE)) $(if $(SCALE),--scale $(SCALE)) $(if $(STEADY),--steady $(STEADY)) $(if $(filter-out 0,$(QUICK)),--quick) $(if $(BEFORE),--before "$(abspath $(BIN))/before") $(BENCHFLAGS)

.PHONY: t4-bench
t4-bench: setup build ## kineshim beside etcd and k3s's t4 datastore, with a local SeaweedFS: memory, rates, failovers and handovers, in 20 minutes; results in OUT=bench.jsonl
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/peerbench
	@go -C integration/benchmark/peers build -buildvcs=false -ldflags "-s -w" -o "$(abspath $(BIN))/etcd" go.etcd.io/etcd/server/v3
	@go -C integration/benchmark/t4 build -buildvcs=false -ldflags "-s -w" -o "$(abspath $(BIN))/upstream-kine" github.com/k3s-io/kine
	@weed=$$(scripts/conda-program.sh seaweedfs weed); \
		KINESHIM_BIN_DIR="$(abspath $(BIN))" KINESHIM_WEED=$$weed $(BIN)/peerbench --out $(or $(OUT),bench.jsonl) --systems kineshim,t4,etcd-3 \
		--only idle,create:1,create:64,get:64,kill-leader,freeze-leader,stop-leader,move-leader $(BENCHFLAGS)

.PHONY: traffic-bench
traffic-bench: setup build ## as root: an idle witness's network traffic, on site and remote, in 3 minutes
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/trafficbench
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" $(BIN)/trafficbench $(BENCHFLAGS)

.PHONY: failover-bench
failover-bench: setup build ## time failovers: ROUNDS=50 per kind, KINDS=kill-group,kill-node,kill-postgres,silent,switchover, KEYS=n keys in the store, BUSY=10m all cores busy first, AGED=65 spare WAL files, FLUSH=5ms for each fsync, COUNT=1 counts flushes, results in OUT=failover.jsonl
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/failoverbench
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" $(BIN)/failoverbench --rounds $(or $(ROUNDS),50) --out $(or $(OUT),failover.jsonl) $(if $(KINDS),--kinds $(KINDS)) $(if $(KEYS),--keys $(KEYS)) $(if $(BUSY),--busy $(BUSY)) $(if $(AGED),--aged $(AGED)) $(if $(FLUSH),--flush $(FLUSH)) $(if $(filter-out 0,$(COUNT)),--count-flushes)

.PHONY: sites-bench
sites-bench: setup build ## one witness of SITES=100 clusters: its memory and CPU time, and ROUNDS=5 failovers in each of three cases
	@$(GOBUILD) -o $(BIN)/ ./integration/cmd/sitesbench
	@KINESHIM_BIN_DIR="$(abspath $(BIN))" $(BIN)/sitesbench --sites $(or $(SITES),100) --rounds $(or $(ROUNDS),5)

.PHONY: workloads-bench
workloads-bench: setup-lab ## how long applications are down after a power cut in such a site, in ROUNDS=5 of four cases
	@ROUNDS=$(or $(ROUNDS),5) $(SITE) -run TestPowerCutBenchmark

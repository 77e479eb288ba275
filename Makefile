# `make` alone lists the main targets. Nothing here needs root or installs anything.

# The flags are not in .SHELLFLAGS, which macOS's make 3.81 ignores.
SHELL := /bin/bash -euo pipefail
.DEFAULT_GOAL := help

# One build for every machine: no C compiler, no C library. Only the race detector needs both.
export CGO_ENABLED = 0

STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
PACKAGES    := ./... ./.make/summary ./.make/loop ./.make/breaks ./.make/compat ./.make/compute ./.make/packages ./.make/portable ./.make/rules ./.make/standards
E2E         := ./host/command/internal/e2e
WASI        := GOOS=wasip1 GOARCH=wasm
TEST        := .make/test $(if $(COSTS),-costs)
DESCRIBE    := awk -F ':.*\#\# ' '{ printf "  make %-16s %s\n", $$1, $$2 }'

# The folders with sources for WASI, testdata included, which ./... leaves out.
WASI_DIRS = $(shell git ls-files -co --exclude-standard '*.go' | xargs grep -l '^//go:build wasip1' | xargs -n1 dirname | sort -u | sed 's,^,./,')

# No target is a file.
.PHONY: $(shell grep -oE '^[a-z][a-z0-9-]*' Makefile)

# These stop at once on another system. The lines come first, so that no other prerequisite runs before them.
check guests packages release: need-gnu
test-javascript test-python test-systems: need-debian

# What a new contributor needs, in that order.
FIRST := run build quick test test-breaks test-all check test-race test-compat test-long bench release clean clean-caches

help: ## list the main targets
	@for target in $(FIRST); do grep "^$$target:.*## " Makefile; done | $(DESCRIBE)
	@echo "  make help-all lists the soaks and the other targets too."

help-all: ## list all targets
	@grep '^[a-z0-9-]*:.*## ' Makefile | $(DESCRIBE)

run: plugins ## build, start the host on its embedded broker with ./config.toml, send sample work
	@.make/run

# The compiler takes about a fifth less time if it collects its garbage less often.
build: ## build bin/guesthand
	GOGC=$${GOGC:-400} go build -ldflags '-s -w' -o bin/guesthand ./cmd/guesthand

plugins: build ## build the sample handlers into plugins/
	@.make/plugins

guests: ## rebuild the committed .wasm files whose toolchain is here (needs GNU tools)
	@found=$$(.make/rust --find); eval "$$found"; .make/guests

quick: ## test the changed packages and their importers, in about a minute; BASE=COMMIT says since when
	@.make/test $(if $(BASE),-base '$(BASE)') quick

test: ## test the host, the drivers on NATS, Redis and PostgreSQL, and each command and language; COSTS=1 shows the CPU time
	@$(TEST)

test-breaks: ## break N=20 conditions that have changed since BASE=COMMIT, and list those that their package's tests miss; SEED repeats a run
	@go run ./.make/breaks $(if $(BASE),-base '$(BASE)') $(if $(N),-n '$(N)') $(if $(SEED),-seed '$(SEED)')

test-all: ## also test the other brokers, the page, libraries, toolchains and long combinations; PART=NAME runs one part alone
	@$(TEST) $(or $(PART),all)

test-compat: ## build the last release, and try its configuration, handlers and data on this tree
	@$(TEST) compat

test-race: ## run the packages with concurrency under the race detector (needs a C compiler)
	@$(TEST) race

test-long: ## run short soaks: handlers and brokers with kills, a NATS cluster with faults, then 20,000 messages of mixed jobs
	@.make/soak 2m 0 20000
	@$(MAKE) --no-print-directory soak-cluster T=2m

test-large: ## run the drivers' suites with 2,000 dead letters and races for 1,000 keys, then time the dead letter commands
	@found=$$(.make/brokers); eval "$$found"; export GUESTHAND_TEST_LARGE=1; \
		go test -count=1 -timeout 0 -p 1 -run '^TestConformance/DeadMany|^TestConformance//DeadMany|^TestBuckets$$/Once|^Test(OneWinner|BucketRaces)OnCluster$$|^TestRunsRaceForKeys$$' \
			./drivers/*driver $(E2E)/capabilities; \
		go test -timeout 0 -run '^$$' -bench '^BenchmarkDeadCommands$$' -benchtime 1x $(E2E)/operating

test-go: ## run Go's own tests on optimized code; P="sort time" names other packages
	GUESTHAND_TEST_GO='$(or $(P),runtime sync reflect encoding/json crypto/sha256)' \
		go test -count=1 -timeout 0 -run '^TestGoPackages$$' -v ./host/internal/sandbox/engine/rewrite

test-arm64: ## run generated functions, and one message in each language, on arm64 under qemu (about 5 minutes)
	@found=$$(.make/brokers qemu); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -v ./host/internal/sandbox/engine/internal/processortest

test-systems: ## run the README's tour on arm64 under qemu, on Linux without pagemap or memfd, under Wine, and under tight limits (needs Debian)
	@found=$$(.make/brokers qemu wine); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -v $(E2E)/systems

test-moto: ## run the tests that use an SQS emulator on moto (needs moto_server or micromamba)
	@.make/test-moto

test-mongodb: ## run pymongo in a handler against MongoDB (needs mongod or micromamba)
	@.make/test-mongodb

test-page: ## check the dashboard with axe-core from npm: in three widths, light and dark
	@dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; eval "$$(.make/brokers)"; \
		npm install --silent --no-audit --no-fund --prefix "$$dir" axe-core@4; \
		GUESTHAND_TEST_AXE=$$dir/node_modules/axe-core/axe.min.js go test -count=1 -run '^TestPageOfBadInput$$' -v $(E2E)/operating

test-wasm: ## run large WebAssembly packages in a script, and fuzz inner modules for three minutes
	@eval "$$(.make/libraries wasm)"; GUESTHAND_SOAK=1 go test -count=1 -run '^TestWebAssemblyEqualsNode$$' ./host/internal/build/javascript
	go test -run '^$$' -fuzz FuzzFrame -fuzztime 1m ./host/internal/sandbox/engine/internal/inner
	go test -run '^$$' -fuzz FuzzSection -fuzztime 1m ./host/internal/sandbox/engine/internal/inner
	go test -run '^$$' -fuzz FuzzLower -fuzztime 1m ./host/internal/sandbox/engine/rewrite

test-flatten: ## fuzz the flattener of components for T=10m
	go test -run '^$$' -fuzz FuzzFlatten -fuzztime $(or $(T),10m) -fuzzminimizetime 1x ./host/internal/sandbox/engine/rewrite

test-npm: ## install popular packages from npm, and compare their results in a handler with those in Node
	@dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; cp host/command/internal/e2e/testdata/javascript/npm/package.json "$$dir"; \
	npm install --prefix "$$dir" --ignore-scripts --no-audit --no-fund --loglevel=error; \
	. .make/moto; GUESTHAND_NPM=$$dir go test -count=1 -timeout 0 -run '^Test(PopularPackages|PlatformInNode|IntlAsInNode)$$' -v $(E2E)/authoring

test-zones: ## say whether the program's data of the time zones are the newest
	@.make/test-zones

test-newest: test-zones ## try the packages of docs/languages/packages.md at their newest versions, and write those into the reference (needs Python 3.13)
	@.make/test-newest

test-pip: ## compare the results of popular Python packages in a handler with those in CPython (needs micromamba)
	@.make/test-pip

test-native: ## run the own test suites of Python's libraries in C and Rust, and the newest packages that use them (needs Python 3.13)
	@.make/test-native

test-javascript: ## run test262 and the Web Platform Tests in a handler, against the list of known failures (needs Debian)
	@.make/test-javascript

test-python: ## run CPython's own regression tests in a handler (needs Debian)
	@.make/test-python

race: ## run all tests under the race detector (needs a C compiler)
	@CGO_ENABLED=1 .make/test all -- -race

test-race race: need-cc

need-gnu:
	@.make/need gnu "make $(MAKECMDGOALS)"

need-debian:
	@.make/need debian "make $(MAKECMDGOALS)"

need-cc:
	@command -v "$$(go env CC)" >/dev/null || { echo "make: the race detector needs cgo, and there is no C compiler ($$(go env CC)) here" >&2; exit 1; }

check: check-format check-vet check-wasi check-static check-tidy check-build check-guests check-tree check-api check-scripts check-crates ## formatting, linters, go.mod, other systems, rules of the tree, the exported Go names (needs GNU tools)

check-format:
	@out=$$(gofmt -l .); [ -z "$$out" ] || { echo "not formatted by gofmt:"; echo "$$out"; exit 1; } >&2

check-vet:
	go vet $(PACKAGES)
	go vet -C .make/peers ./...
	go vet -C .make/apidiff.d .

check-wasi:
	@for dir in $(WASI_DIRS); do echo "$(WASI) go vet $$dir"; $(WASI) go vet -C "$$dir" .; done

check-static:
	go run $(STATICCHECK) $(PACKAGES)

check-tidy:
	go mod tidy -diff

# check-vet covers this machine's system.
check-build:
	@go run ./.make/portable $(filter-out $(shell go env GOOS),linux darwin windows)

check-guests:
	@found=$$(.make/rust --find); eval "$$found"; .make/guests --check

check-crates:
	@.make/crates --lint

check-tree:
	go test -count=1 -vet=off -timeout 45m ./.make/rules

check-api:
	go test -C .make/apidiff.d -vet=off .
	@.make/apidiff

check-scripts:
	@.make/lint

cover: ## run all tests and show what they cover; details in coverage.html
	@.make/test whole -- -coverprofile=coverage.out -coverpkg=./...
	@go tool cover -html=coverage.out -o coverage.html
	@go tool cover -func=coverage.out | tail -n 1

bench: ## compare with other programs and write docs/reference/benchmarks.md (about 100 minutes, an idle machine)
	@.make/bench

soak: ## run hostile and healthy handlers with kills, for T=30m, then mixed jobs on one queue, then N=1000000 messages; fails on a leak or a lost message
	@.make/soak $(or $(T),30m) $(or $(N),1000000)

soak-fleet: ## kill three hosts that share limits, a fair queue with 100,000 messages, and schedules; 30 minutes on an idle machine
	@found=$$(.make/brokers) && eval "$$found" && GUESTHAND_FLEET_SOAK=1 go test -count=1 -timeout 0 -p 1 \
		-run '^Test(FairFleet|(Stored)?SchedulesUnderKill|FairShareOfARate|ManyGroups)$$' -v $(E2E)/fleet ./host ./host/internal/store/limit

soak-cluster: ## let nodes, hosts and network of a NATS cluster fail under load, for T=30m, then three hosts that are their own broker; fails if a message is lost
	@GUESTHAND_CLUSTER_SOAK_FOR=$(or $(T),30m) go test -count=1 -timeout 0 -run '^Test(Cluster|Trio)Soak$$' -v $(E2E)/brokers

soak-failover: ## kill the leaders of PostgreSQL, Redis, RabbitMQ and NATS under load, for T=5m each; fails if a message is lost
	@found=$$(.make/brokers); eval "$$found"; GUESTHAND_CLUSTER_SOAK_FOR=$(or $(T),5m) \
		go test -count=1 -timeout 0 -p 1 -run '^Test(Failover|LeaderDeath)Soak' -v $(E2E)/brokers ./drivers/natsdriver

soak-power: ## cut the power of the embedded broker's disk 50 times under load; fails if anything confirmed is lost (needs root and Linux)
	GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -exec 'unshare --mount' -run '^TestPowerCuts$$' -v $(E2E)/brokers

soak-durable: ## kill hosts and brokers 1,000 times under durable handlers, replay and compare thousands of runs (15 minutes)
	@GUESTHAND_REPLAYS=1000 go test -count=1 -timeout 0 -run '^Test(Replay|Resume)$$' ./host/internal/sandbox/engine
	@found=$$(.make/brokers); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -run '^Test(DurableUnderKill|DurableSleepOfAMinute|DurableRollingDeploy|Compare)$$' -v $(E2E)/durable

soak-sql: ## kill hosts and the database under handlers that write rows, on five brokers; then a burst on a small pool, and streams of 1 GiB (about 20 minutes of CPU time)
	@found=$$(.make/brokers && .make/libraries sql); eval "$$found"; export GUESTHAND_SOAK=1 GUESTHAND_TEST_ROWS=65536; \
		go test -count=1 -timeout 0 -parallel 1 -run '^TestDatabaseUnderKill$$' -v $(E2E)/database; \
		go test -count=1 -timeout 0 -run '^TestDatabase(Burst|Compare|Streams)$$' -v $(E2E)/database

soak-merge: ## unique messages on every broker, debounced ones while hosts are killed, and the cost of 100,000 keys
	@found=$$(.make/brokers); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 \
		-run '^Test(UniqueOnEveryBroker|DebounceUnderKill)$$' -bench '^BenchmarkDebounceKeys$$' -benchtime 1x -v $(E2E)/fleet

soak-model: ## compare random sends, cancels, replays and kills with a model of the guarantees; GUESTHAND_TEST_SEED repeats a run
	@found=$$(.make/brokers); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -run '^TestGuarantees$$' -v $(E2E)/fleet

soak-swarm: ## try new combinations of features, acts and faults for T=30m, in simulated time and on NATS, Redis and PostgreSQL
	@found=$$(.make/brokers nats postgres redis); eval "$$found"; export GUESTHAND_SWARM_FOR=$(or $(T),30m); \
		go test -count=1 -timeout 0 -run '^TestNewSeeds$$/memory' -v $(E2E)/swarm & simulated=$$!; \
		go test -count=1 -timeout 0 -parallel 3 -run '^TestNewSeeds$$/(nats|redis|postgres)' -v $(E2E)/swarm; real=$$?; \
		wait $$simulated && exit $$real

soak-cohorts: ## 20,000 members of a cohort on three hosts through 30 kills, on four brokers
	@found=$$(.make/brokers); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -run '^TestCohortUnderKills$$' -v $(E2E)/fleet

soak-webhooks: ## 10,000 events three times each on three hosts, without faults and through kills and an outage of the store
	@found=$$(.make/brokers nats postgres rabbitmq redis); eval "$$found"; GUESTHAND_SOAK=1 \
		go test -count=1 -timeout 0 -run '^TestEventsUnderKills$$' -v $(E2E)/fleet

soak-deploys: ## 50 changes on three hosts under load, through 20 kills, and broken canaries beside busy slots, on four stores (about 12 minutes)
	@found=$$(.make/brokers); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -run '^TestChangesUnderKills$$' -v $(E2E)/shipping
	@found=$$(.make/brokers); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -run '^TestCanariesUnderLoad$$' -v $(E2E)/shipping

soak-year: ## replace the hosts, change the key and restore a backup under load, with full stores, on NATS, Redis and PostgreSQL (about 15 minutes)
	@found=$$(.make/brokers nats-cli postgres redis); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -parallel 1 -run '^TestYear$$' -v $(E2E)/fleet

soak-plans: ## deploy 1,000 handlers with their secrets to two hosts, and run them while few stay loaded (about 4 minutes)
	@GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -run '^TestManyCustomers$$' -v $(E2E)/shipping

soak-customers: ## run 500 quiet customers beside greedy ones on two hosts, with NATS, Redis and PostgreSQL (about 20 minutes)
	@found=$$(.make/brokers); eval "$$found"; GUESTHAND_SOAK=1 \
		go test -count=1 -timeout 0 -run '^TestQuietBesideGreedyCustomers$$' -v $(E2E)/shipping

soak-celery: ## send 11,000 tasks with Celery through Redis, kill the host 10 times, and read each result
	@found=$$(.make/brokers; .make/libraries celery); eval "$$found"; GUESTHAND_SOAK=1 \
		go test -count=1 -timeout 0 -run '^TestResultsUnderKill$$' -v $(E2E)/celery

soak-random: ## make 100,000 ids with each known package on two hosts, call services' SDKs from warm images too, and look for a repeat; it includes test-cliffs
	@found=$$(.make/libraries clients random && .make/rust); eval "$$found"; GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -run '^TestIDs' -v $(E2E)/random

test-cliffs: ## make about 90 packages' clients at the top level; list their costs and which lose an image, and look for a repeated id (30 minutes)
	@found=$$(.make/libraries clients && .make/rust); eval "$$found"; GUESTHAND_SOAK=1 \
		go test -count=1 -timeout 0 -run '^TestIDsAndCostsOfClients$$' -v $(E2E)/random

soak-workers: ## run 10,000 messages, a deploy and a stop through worker instances in each language; kill jobs that enqueue others
	@found=$$(.make/brokers && .make/libraries bullmq celery sql worker); eval "$$found"; GUESTHAND_SOAK=1 \
		go test -count=1 -timeout 0 -run '^Test(WorkerApplications|.*Survive|RiverAndAsynq)$$' -v $(E2E)/instances $(E2E)/enqueue

soak-clients: ## send 10,000 single messages with each client, while answers are lost and a host is killed
	@found=$$(.make/brokers && .make/libraries sending moving); eval "$$found"; GUESTHAND_SOAK=1 \
		go test -count=1 -timeout 0 -run '^TestSendsSurviveLostAnswers$$' -v $(E2E)/sending

soak-memory: ## drain backlogs of 1 KB to 7 MB, and read their dead letters, on five brokers with memory = "256MiB", and check the host's peak (about 25 minutes)
	@found=$$(.make/brokers postgres rabbitmq redis); eval "$$found"; GUESTHAND_SOAK=1 \
		go test -count=1 -timeout 0 -run '^TestBacklogWithinMemory$$' -v $(E2E)/brokers

soak-programs: ## compare generated programs with wazero's interpreter for T=30m, then as long on arm64 under qemu; GUESTHAND_TEST_SEED is the first seed
	@found=$$(.make/brokers qemu); eval "$$found"; GUESTHAND_PROGRAMS_FOR=$(or $(T),30m) \
		go test -count=1 -timeout 0 -run '^TestNewPrograms' -v ./host/internal/sandbox/engine/internal/processortest

soak-tcp: ## run handlers against 10,000 peers that hang, reset or flood
	GUESTHAND_SOAK=1 go test -count=1 -timeout 0 -run '^TestTCPHostilePeers$$' -v $(E2E)/capabilities

release: ## build archives for all systems, Debian packages, a wheel, an npm package and a crate into dist/, with checksums (needs GNU tools)
	@.make/release

packages: ## build only the wheel, the npm package and the crate into dist/ (needs GNU tools)
	@TARGETS= .make/release

clean: ## remove what build and cover left; data/ and plugins/ stay
	rm -rf bin dist coverage.out coverage.html

clean-caches: ## remove the servers, libraries, toolchains, modules and passes that tests and checks have kept
	@.make/clean-caches

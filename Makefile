# Every task of a developer and of CI. `make help` lists them.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Build products live outside the clone, so that CI, worktrees and the next build share them.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/clicktally/target
CARGO ?= cargo
# Every debug build names the whole workspace. The features of a dependency then do not vary with the binary asked for,
# and `make demo`, `make build`, `make sim` and `make test` share one build of each crate.
BUILD := $(CARGO) build --locked --workspace
# Optimised builds name one package instead: the workspace would add the simulation's features of tokio to the product.
# The two packages below have the same features, so `make release` and the benches share one build too.
RELEASE := $(CARGO) build --locked --release -p clicktally
RELEASE_BENCH := $(CARGO) build --locked --release -p clicktally -p clicktally-chaos-tests --bin clicktally --bin scenario \
	--features clicktally-chaos-tests/jemalloc
# Gives the optimised binary the names of its functions, and line tables for our crates. No library is built again.
WITH_LINES := --config 'profile.release.debug="line-tables-only"' --config 'profile.release.strip="none"' \
	--config 'profile.release.package.clicktally.strip="none"' \
	--config 'profile.release.package."*".debug=false' --config 'profile.release.package."*".strip="symbols"'
# Property tests draw the same cases in every run, except in `make test-long`.
# Tests of real processes wait for about half of their time, so two run for each core.
RUST_TEST_THREADS ?= $(shell echo $$((2 * $$(nproc 2>/dev/null || echo 2))))
export RUST_TEST_THREADS CARGO
RUN_TESTS := PROPTEST_RNG_SEED=1 chaos-tests/test_programs.py
# Some shells export NAME, which must not filter the tests.
FILTER = $(if $(findstring command,$(origin NAME)),$(NAME))
QUOTED_FILTER = '$(subst ','\'',$(FILTER))'
PROGRAM = $(if $(findstring command,$(origin TEST)),$(TEST))
FOLDER = $(if $(findstring command,$(origin CRATE)),$(CRATE))
SELECTION = --program="$(PROGRAM)" --crate="$(FOLDER)" $(QUOTED_FILTER)
# The demo needs no SQL engine, but a person who explores it afterwards may.
DEMO_PROGRAM = $(if $(KEEP:0=),clicktally,clicktally_light)
PREFIX ?= $(HOME)/.local
BIN = $(abspath $(patsubst ~/%,$(HOME)/%,$(PREFIX)))/bin
# `package`, `image`, `bench-system`, `bench-parts`, `bench-soak`, `bench-one-machine` and `bench-night`
# build the optimised binary, unless BINARY names one.
PACKED = $(or $(BINARY),$(CARGO_TARGET_DIR)/release/clicktally)
DIST = target/dist
# The C parts (librdkafka) and the embedded services need these packages. `deps` installs only those that are absent.
DEBIAN_PACKAGES := build-essential pkg-config libcurl4-openssl-dev libssl-dev zlib1g-dev libzstd-dev libsasl2-dev \
	openjdk-17-jre-headless maven postgresql python3-pip

# The browser in which a test uses the page, clients of TLS that share no code with our servers, npm for axe-core, and a pooler.
# Then a reader of PDF files, and fonts for invoices in other scripts.
TEST_PACKAGES := chromium curl libfaketime openssl npm pgbouncer poppler-utils fonts-noto-core fonts-noto-cjk

LINT_PACKAGES := shellcheck npm

# Building the peers needs this in addition to the runtime that Kafka needs.
PEER_PACKAGES := openjdk-17-jdk-headless

# The faults of disks and of clocks.
CHAOS_PACKAGES := strace libfaketime

FLAME_PACKAGES := linux-perf

# Installs ClickHouse as a package of Python, and prints its folder.
CLICKHOUSE := mkdir -p "$$CARGO_TARGET_DIR" && deploy/python-packages "$$CARGO_TARGET_DIR" chdb==4.6.0

# Where `bench-batch` keeps the day that it makes, and the engines that it asks.
BATCH_FOLDER := $(HOME)/.cache/clicktally/batch

.PHONY: $(shell sed -nE 's/^([a-z-]+):.*## .*/\1/p' Makefile)

help: ## Prints this list.
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

deps: ## Installs missing packages with apt-get on Debian and Ubuntu; elsewhere names what it needs.
	@deploy/install-deps $(DEBIAN_PACKAGES)

# Cargo never removes a build. Each change of our dependencies leaves some 15 GB of programs that nothing uses again.
clean: ## Removes the debug builds of our own crates from the cache. The libraries stay built.
	$(CARGO) clean --locked --workspace

install: deps ## Installs the optimised binary into PREFIX/bin; PREFIX=~/.local.
	$(RELEASE)
	install -D "$$CARGO_TARGET_DIR/release/clicktally" "$(DESTDIR)$(BIN)/clicktally"
	@case ":$$PATH:" in *":$(BIN):"*) ;; *) echo "Add $(BIN) to your PATH." ;; esac

build: deps ## Builds the debug binary that tests and the demo share. It has planted faults: do not deploy it.
	$(BUILD) --bin clicktally
	@echo "$$CARGO_TARGET_DIR/debug/clicktally"

release: deps ## Builds the optimised binary into target/dist, with its line tables in a file beside it.
	$(RELEASE) $(WITH_LINES)
	mkdir -p target/dist
	objcopy --only-keep-debug --compress-debug-sections "$$CARGO_TARGET_DIR/release/clicktally" target/dist/clicktally.debug
	objcopy --strip-debug --add-gnu-debuglink=target/dist/clicktally.debug "$$CARGO_TARGET_DIR/release/clicktally" target/dist/clicktally
	@ls -lh target/dist

package: $(if $(BINARY),,deps) ## Builds a Debian package and a tarball into target/dist; BINARY=… packs that file.
	@deploy/install-deps binutils dpkg-dev
	$(if $(BINARY),,$(RELEASE) $(WITH_LINES))
	deploy/packages/build "$(PACKED)" "$(DIST)"

image: $(if $(BINARY),,deps) ## Builds a container image as an OCI archive into target/dist; BINARY=… packs that file.
	@deploy/install-deps binutils ca-certificates jq
	$(if $(BINARY),,$(RELEASE) $(WITH_LINES))
	deploy/image/build "$(PACKED)" "$(DIST)"

verifier: ## Builds verify-invoice for advertisers: on Linux one static file, which needs no library.
	host=$$(rustc --print host-tuple) && RUSTFLAGS='-C target-feature=+crt-static -C strip=symbols' \
		$(CARGO) build --locked --release --target "$$host" -p clicktally-proof --bin verify-invoice && \
		echo "$$CARGO_TARGET_DIR/$$host/release/verify-invoice"

demo: deps ## Runs the main job on three nodes with a kill in mid-stream; KEEP=1 keeps it up, CLICKS=… is the size.
	$(BUILD) --bin $(DEMO_PROGRAM) --bin scenario
	"$$CARGO_TARGET_DIR/debug/scenario" demo --program $(DEMO_PROGRAM) --report target/demo/report.json $(if $(KEEP:0=),--keep) \
		$(if $(CLICKS),--clicks $(CLICKS)) $(if $(SEED),--seed $(SEED))

test-unit: deps ## Runs the tests that need no service; CRATE=api runs the program that tests that folder, NAME=… filters.
	$(RUN_TESTS) --next-tier=test --no-services $(SELECTION)

test: deps ## Runs the tests that gate a change, on real Kafka and PostgreSQL and in a real browser; NAME=… builds and runs only those.
	@deploy/install-deps $(TEST_PACKAGES)
	$(RUN_TESTS) --needs --next-tier=test-long $(SELECTION)
	$(if $(PROGRAM)$(FOLDER)$(FILTER),,$(CARGO) test --locked -p clicktally-client -p clicktally-features --doc)

test-long: deps ## Runs the rest, for hours, in parts: NAME=--list names them, NAME=… filters, RESUME=1 leaves out those that passed.
	@deploy/install-deps $(TEST_PACKAGES) $(CHAOS_PACKAGES)
	chaos-tests/test-long $(if $(RESUME:0=),--resume) $(QUOTED_FILTER)

test-deploy: deps ## Tests packages, one machine, image, compose, chart, Terraform and alerts with their real tools; NAME=chart runs one.
	$(if $(CLICKTALLY_BIN),,$(BUILD) --bin clicktally)
	CLICKTALLY_BIN="$(or $(CLICKTALLY_BIN),$(CARGO_TARGET_DIR)/debug/clicktally)" deploy/run-tests "$(FILTER)"

trial: deps ## Repeats the tests named like NAME, TIMES=20, BESIDE=1 with busy loops beside; TEST=live limits them to that program.
	@deploy/install-deps $(TEST_PACKAGES)
	chaos-tests/repeat-trial $(QUOTED_FILTER) $(or $(TIMES),20) $(or $(BESIDE),0) $(PROGRAM)

lint: ## Checks formatting, lints, types, licences, bans and sources; writes nothing into the clone.
	@deploy/install-deps $(LINT_PACKAGES)
	$(CARGO) fmt --all --check
	.ci/lint-scripts
	.ci/cargo-deny licenses bans sources
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

audit: ## Checks the dependencies against security advisories, which needs the internet.
	.ci/cargo-deny advisories

fix: ## Formats the code and applies the fixes that the lints suggest.
	$(CARGO) fmt --all
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged

clients: deps ## Makes clients for Python and Rust from the OpenAPI document, in target/clients.
	api/make-clients target/clients

fuzz-api: deps ## Plays every route of a system of its own from the OpenAPI document; SEED=… repeats a run, EXAMPLES=50.
	$(BUILD) --bin clicktally
	api/fuzz-routes "$$CARGO_TARGET_DIR/debug/clicktally" "$(SEED)" $(or $(EXAMPLES),50)

fuzz-logs: deps ## Feeds hostile lines to the readers of foreign logs, for FUZZ_S=600 seconds.
	node/foreign-logs/fuzz/run $(or $(FUZZ_S),600)

chaos: deps ## Breaks a cluster of its own on purpose: SUITE=smoke, SEED=… to repeat a run; the report is target/chaos.
	@deploy/install-deps $(CHAOS_PACKAGES)
	$(BUILD) --bin clicktally
	"$$CARGO_TARGET_DIR/debug/clicktally" chaos run $(or $(SUITE),smoke) $(if $(SEED),--seed $(SEED)) $(if $(FROM),--from "$(FROM)") \
		--report target/chaos

chaos-mutants: deps ## Plants the mistakes of docs/operating/chaos.md, and fails if a suite misses one; MUTANTS=… names some.
	@deploy/install-deps $(CHAOS_PACKAGES)
	$(BUILD) --bin clicktally
	chaos-tests/hunt-mutants "$$CARGO_TARGET_DIR/debug/clicktally" $(MUTANTS)

sim: deps ## Simulates the cluster: SEEDS=1000 schedules from SEED=1 on, TIER=1 for whole nodes, TIER=2 for billing, TIER=3 for fraud, TIER=4 for budgets.
	$(BUILD) --bin sim
	"$$CARGO_TARGET_DIR/debug/sim" run --tier $(or $(TIER),0) --seeds $(or $(SEEDS),1000) --seed $(or $(SEED),1) $(if $(EDITION),--edition $(EDITION))

sim-mutants: deps ## Plants every known mistake, fails if one is not found, writes the table of docs/internals/simulation.md.
	$(BUILD) --bin sim
	"$$CARGO_TARGET_DIR/debug/sim" mutants --document docs/internals/simulation.md

bench: deps ## Measures the shard path and bare reading; BENCH_CLICKS=…, IDS=number, DIMENSIONS=1.
	$(RELEASE)
	"$$CARGO_TARGET_DIR/release/clicktally" bench $(if $(BENCH_CLICKS),--clicks $(BENCH_CLICKS)) $(if $(IDS),--ids $(IDS)) \
		$(if $(DIMENSIONS),--dimensions)

bench-system: deps ## Measures a click's whole cost on real processes, beside ClickHouse: target/bench/system.json; GROUPS=1, REQUEST_CLICKS=500, BASELINE=….
	@deploy/install-deps procps
	$(if $(BINARY),,$(RELEASE))
	PYTHONPATH="$$($(CLICKHOUSE))" bench/system "$(PACKED)" \
		$(if $(BASELINE),--baseline "$(BASELINE)") $(if $(BENCH_CLICKS),--clicks $(BENCH_CLICKS)) \
		$(if $(GROUPS),--groups $(GROUPS)) $(if $(REQUEST_CLICKS),--request-clicks $(REQUEST_CLICKS)) \
		$(if $(ONLY_STEADY),--only-steady)

bench-parts: deps ## Replays a backlog into each part that runs once in a cluster: target/bench/parts.json; PARTS=scorer,hour.
	@deploy/install-deps procps
	$(if $(BINARY),,$(RELEASE))
	bench/parts "$(PACKED)" $(if $(PARTS),--parts $(PARTS)) $(if $(BENCH_CLICKS),--clicks $(BENCH_CLICKS))

bench-soak: deps ## Runs three nodes for 45 minutes, five of them overloaded: target/bench/soak.json; GROUPS=1, RATE=5000; SUSTAIN=10 holds RATE for 10 minutes instead.
	@deploy/install-deps procps
	$(if $(BINARY),,$(RELEASE))
	bench/soak "$(PACKED)" $(if $(GROUPS),--groups $(GROUPS)) $(if $(RATE),--rate $(RATE)) $(if $(SUSTAIN),--sustain $(SUSTAIN))

bench-one-machine: deps ## Measures memory and cores of `up --production` at 100 clicks a second, in 22 minutes; RATE=100.
	@deploy/install-deps procps
	$(if $(BINARY),,$(RELEASE))
	bench/one-machine "$(PACKED)" $(if $(RATE),--rate $(RATE))

bench-peers: deps ## Measures the same for Apache Flink and Kafka Streams, in one run; DIMENSIONS=1 keys Flink by them.
	@deploy/install-deps $(PEER_PACKAGES)
	$(RELEASE)
	$(if $(DIMENSIONS),BENCH_PEERS='flink-heap-dedup-cells flink-rocksdb-dedup-cells') "$$CARGO_TARGET_DIR/release/clicktally" bench \
		--topic single --clicks $(or $(BENCH_CLICKS),5000000) --peers bench/run-peers $(if $(DIMENSIONS),--dimensions)

bench-flame: deps ## Draws where the CPU time of the shard path goes: docs/flamegraph-shard-path.svg, and a table.
	@deploy/install-deps $(FLAME_PACKAGES)
	command -v inferno-flamegraph >/dev/null || $(CARGO) install --locked inferno
	$(RELEASE) $(WITH_LINES)
	bench/flame "$$CARGO_TARGET_DIR/release/clicktally" docs/flamegraph-shard-path.svg

bench-budget: deps ## Measures the cost and the time of budget checks and the feed for DSPs, beside Redis and bare HTTP.
	@deploy/install-deps redis-server
	$(RELEASE_BENCH)
	"$$CARGO_TARGET_DIR/release/scenario" budget

bench-capture: deps ## Measures the cost and the time of taking clicks, beside nginx and bare HTTP; ROWS=single,single_axum runs only those.
	@deploy/install-deps nginx
	$(RELEASE_BENCH)
	"$$CARGO_TARGET_DIR/release/scenario" capture $(if $(ROWS),--rows $(ROWS))

bench-budget-race: deps ## A viral campaign races its budget, without and with leases: target/bench/budget-race.json.
	$(RELEASE_BENCH)
	"$$CARGO_TARGET_DIR/release/scenario" budget-race

bench-batch: deps ## Counts a day of 20 million clicks as the nightly run does, then asks other engines the same.
	$(CARGO) bench --locked -p clicktally-archive-file --bench batch_day -- --folder "$(BATCH_FOLDER)" \
		$(if $(BENCH_CLICKS),--clicks $(BENCH_CLICKS))
	@python3 -m pip install --quiet --target "$(BATCH_FOLDER)/engines" duckdb polars datafusion chdb pyspark
	PYTHONPATH="$(BATCH_FOLDER)/engines" bench/batch-peers "$(BATCH_FOLDER)/$(or $(BENCH_CLICKS),20000000)"

bench-erase: deps ## Erases 100,000 users from the day of bench-batch, and compares that with one rewrite of its files.
	$(CARGO) bench --locked -p clicktally-archive-file --bench batch_day -- --folder "$(BATCH_FOLDER)" --erase 100000 \
		$(if $(BENCH_CLICKS),--clicks $(BENCH_CLICKS))

bench-run: deps ## Bills the day that bench-batch has made, with PostgreSQL, and says what the whole run took.
	$(RELEASE)
	PYTHONPATH="$(BATCH_FOLDER)/engines" bench/batch-run "$$CARGO_TARGET_DIR/release/clicktally" \
		"$(BATCH_FOLDER)/$(or $(BENCH_CLICKS),20000000)"

bench-night: deps ## Measures a whole nightly run on executors, beside DuckDB: target/bench/night.json; BENCH_CLICKS=… a day.
	$(if $(BINARY),,$(RELEASE))
	PATH="$$(deploy/conda-packages night minio-server=2025.01.20.14.49.07 rclone=1.73.3)/bin:$$PATH" \
		PYTHONPATH="$$(deploy/python-packages "$$CARGO_TARGET_DIR" duckdb==2.0.1)" bench/night "$(PACKED)" \
		$(if $(BENCH_CLICKS),--clicks $(BENCH_CLICKS)) $(NIGHT_OPTIONS)

bench-year: deps ## Lives through 400 small days, beside ClickHouse: target/bench/year.json; DAYS=…, BENCH_CLICKS=… a day.
	$(if $(BINARY),,$(RELEASE_BENCH))
	PYTHONPATH="$$($(CLICKHOUSE))" bench/year "$(or $(BINARY),$(CARGO_TARGET_DIR)/release/scenario)" year \
		$(if $(DAYS),--days $(DAYS)) $(if $(BENCH_CLICKS),--clicks $(BENCH_CLICKS))

bench-attribution: deps ## Measures a day's attribution beside its billing run; BENCH_CLICKS=… a day.
	$(RELEASE)
	bench/attribution-run "$$CARGO_TARGET_DIR/release/clicktally" $(BENCH_CLICKS)

bench-serve: deps ## Measures reports over five million rows under load, beside DuckDB: target/bench/serve.json.
	$(RELEASE_BENCH)
	PYTHONPATH="$$(deploy/python-packages "$$CARGO_TARGET_DIR" duckdb==2.0.1)" "$$CARGO_TARGET_DIR/release/scenario" serve

bench-sink: deps ## Measures what the rows of windows cost PostgreSQL: target/bench/sink.json.
	$(BUILD) --bin scenario
	"$$CARGO_TARGET_DIR/debug/scenario" sink

bench-pacing: ## Paces a hundred campaigns over seven days under three policies: target/bench/pacing.json.
	$(CARGO) bench --locked -p clicktally-budget --bench pacing

bench-fraud: deps ## Measures scoring beside counting, the time of one score, and memory with ten million subjects.
	$(CARGO) bench --locked -p clicktally-stream --bench fraud

bench-freshness: deps ## Measures the delay from a click to its count, report and spend, by checkpoint interval.
	$(RELEASE_BENCH)
	"$$CARGO_TARGET_DIR/release/scenario" freshness

bench-failover: deps ## Measures the pause when a node dies or stops; RUNS=10, RAFT_GROUPS=1; COUNTERS=… restarts all, and adds nodes.
	$(RELEASE_BENCH)
	"$$CARGO_TARGET_DIR/release/scenario" failover --runs $(or $(RUNS),$(if $(COUNTERS),1,10)) --groups $(or $(RAFT_GROUPS),1) \
		$(if $(COUNTERS),--counters $(COUNTERS)) --report target/failover/report.json

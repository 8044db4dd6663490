# Build, test and packaging commands. `make help` lists them.
# Targets that depend on a setup-* install the Debian packages they need, Rust too; the others need Rust only.

# Namespaces, raw sockets and addresses need root. For other users, sudo runs the programs that cargo starts, but not cargo itself.
ifneq ($(shell id -u),0)
SUDO = sudo --preserve-env
AS_ROOT = --config 'target."cfg(unix)".runner = ["sudo", "--preserve-env"]'
endif

# Incremental compilation slows a first build. Between small edits it pays: make test CARGO_INCREMENTAL=1
export CARGO_INCREMENTAL ?= 0

# Runs the tests of the target whose recipe it is in: its tier (xtask/tiers.txt), and those marked #[ignore = "make TARGET"].
RUN_TESTS = scripts/rust.sh xtask test $@ $(SUDO)

# The lab runs the systoled that lies beside systole, so the two are always built together.
PROGRAMS = --package systole --package systoled

# What the benchmarks measure and make install installs. SYSTOLE_PROGRAM names a program that is built already, with the other
# programs beside it.
PROGRAM = $(or $(SYSTOLE_PROGRAM),$${CARGO_TARGET_DIR:-target}/release/systole)

# The parts of make test-long.
LONG_CHECKS = test-extended test-first-run advisories fuzz-replay arm test-deb upgrade test-manual test-ansible test-postgresql test-debian-13 test-newest test-drbd test-volume test-rented test-accidents release test-release test-arm \
	test-power-cuts chaos chaos-data chaos-site chaos-compose stalls interop test-keepalived soak sim sim-supervisor mutants fuzz \
	$(if $(wildcard /sys/fs/cgroup/cpu/cpu.rt_runtime_us),test-cgroup-v1)

# The tests of make test-newest.
GUIDE_TESTS = php_site_guide_works compose_guide_works postgresql_replication_guide_works mariadb::recipes::the_recipes_for_setup

# The targets whose tests make coverage counts.
COVERAGE_TESTS = test test-full

# Limits a long-running target to the tests with this in their name: make stalls ONLY=starved
export ONLY =

# Arguments for make demo, for example: make demo ARGS=--keep
ARGS =

# The versions that count as released.
export RELEASED = 02177fe 9753fecf 2f61f0ea 8a692433 4cc5a136 daee8445

# The number of random stalls in make stalls, and of pairs that run in parallel.
export STALLS = 200
export STALLS_PAIRS = 8
# For how many seconds make stalls starves a pair at the fast profile, and make soak runs each mixed pair.
export STARVED_FAST = 600
export SYSTOLE_SOAK_SECONDS = 450

# The duration and the seed of make chaos. The default seed is random.
CHAOS_MINUTES = 7
CHAOS_SEED =
# With 0, the pair has a witness instead of a serial link.
export CHAOS_SERIAL = 1

# The number of seeds of each kind in make sim, and the first one. Data seeds are slow, so it runs a fifth as many.
SIM_SEEDS = 20000
SIM_FROM = 0
SIM_KINDS = plain data accidents harmless bystander moves host-probe ready outage changes observer scopes
# Of the exhaustive cases (scopes), it runs one in every SIM_STRIDE.
SIM_STRIDE = 50
SIMULATOR = cargo run --locked --profile sim --package systole-seeds --

# How long make fuzz runs each target, and which: make fuzz FUZZ_SECONDS=600 FUZZ_TARGETS="core serial"
FUZZ_SECONDS = 60
FUZZ_TARGETS =

# The comparison that make bench-failover runs: short (the one in docs/benchmarks.md), or whole (an hour and a half). Products, profiles
# and scenarios narrow it down: make bench-failover FAILOVER="whole systole keepalived fast power-cut"
FAILOVER = whole
# The method of Systole's key in that comparison.
export FAILOVER_KEY = sealed

# Limits make bench-twin to the actions with one of these words in their key: make bench-twin ONLY=nginx ACTIONS="witness reload"
export ACTIONS =
# How often make bench-twin measures each action.
export TRIALS = 1

# The GnuPG key that signs a release: its fingerprint or mail address.
export KEY =

# Where make install puts things; DESTDIR is a staging directory for packaging.
export PREFIX = /usr/local
export DESTDIR =

.DEFAULT_GOAL := help

help:
	@sed -n 's/^## \(.*\)/\n\1:/p; s/^\([a-z0-9-]*\):.*## /  \1\t/p' Makefile | expand -t 18

## Everyday
.PHONY: demo test check deb install uninstall

# Naming a test selects the same library features as make test, which then reuses this build. The only default feature is the
# simulator.
demo: setup-demo ## run two nodes with Apache on this machine, and show each kind of failover
	set -e; built=$$(scripts/build.sh build --locked --workspace --no-default-features --bin systole --bin systoled --test executable \
		--message-format json-render-diagnostics); \
		exec $(SUDO) "$$(printf '%s\n' "$$built" | sed -n 's|.*"executable":"\([^"]*/systole\)".*|\1|p')" demo $(ARGS)

test: setup-test ## run the quick tests: unit and kernel tests, and one test with real daemons for each mechanism
	$(RUN_TESTS)

check: format clippy doc shellcheck tidy deny ## check formatting, lints, API documentation, shell scripts, project rules and licences

deb: setup-deb ## build a Debian package for this architecture in target/debian
	scripts/build-deb.sh
	scripts/test/deb.sh $${CARGO_TARGET_DIR:-target}/debian/systole.deb

install: $(if $(SYSTOLE_PROGRAM),,programs) ## install into PREFIX (/usr/local), or stage into DESTDIR
	$(if $(SYSTOLE_PROGRAM),,$(PROGRAM)-manual $(PROGRAM))
	set -e; bundle=$$(mktemp -d); trap 'rm -r "$$bundle"' EXIT; \
		scripts/bundle.sh $(PROGRAM) "$$bundle"; \
		sh "$$bundle/install.sh"

uninstall: ## stop the daemon and undo make install; the configuration is kept
	packaging/install.sh uninstall

## Development
.PHONY: test-in-root test-full test-volume-power-cut test-rented test-accidents test-long coverage bless pictures recording release

# The host compiles, because it could not run programs that were linked against a newer C library.
test-in-root: setup-test-release ## run make test with its set-up in a minimal Debian 13 root, with this machine's build
	scripts/build.sh build --locked --package xtask
	scripts/build.sh test --locked --workspace --no-run
	$(SUDO) env PATH="$$PATH" scripts/test/fresh-root.sh --host-build trixie test

test-full: setup-test-full ## run the tests with real daemons and databases, and pairs with the newest release
	$(RUN_TESTS)

# Naming a test selects the same library features as make test, so that this reuses its build.
test-volume-power-cut: setup-volume ## cut the power of a node with a replicated volume, in two QEMU guests
	scripts/build.sh build --locked --workspace --bins --test executable
	$(SUDO) scripts/volume/scenarios.py $${CARGO_TARGET_DIR:-target}/debug power_cut

test-rented: setup-test-full ## type the guide "Two rented servers" on routed nodes, and behind NAT
	$(RUN_TESTS)

test-accidents: setup-test-full ## restore, reinstall and lose the state of a node under each driver, and look for every confirmed write
	$(RUN_TESTS)

test-long: ## run every check that .ci/run leaves out, or resume that (hours; fewer: LONG_CHECKS="test-deb test-drbd")
	scripts/test/targets.sh $(LONG_CHECKS)

coverage: ## report which lines no test runs, in target/coverage (quicker: COVERAGE_TESTS=test)
	scripts/test/coverage.sh $(COVERAGE_TESTS)

bless: ## update the expected output of the scenarios; review the diff afterwards
	SCENARIOS=bless cargo test --locked --package systole-sim --test scenarios

pictures: setup-test-full ## take screenshots of the status page in target/pictures, and update docs/pictures
	rm -rf target/pictures && mkdir -p target/pictures
	SYSTOLE_PICTURES=$(CURDIR)/target/pictures $(RUN_TESTS)
	rm -f docs/pictures/*.png
	set -e; for picture in $$(grep -oh 'pictures/[a-z0-9-]*\.png' README.md docs/*.md | sort -u); do cp target/$$picture docs/$$picture; done

recording: setup-test setup-recording ## record a real failover for the README, in docs/pictures/recording.svg
	SYSTOLE_RECORDING=$(CURDIR)/target/recording.cast $(RUN_TESTS)
	termtosvg render target/recording.cast docs/pictures/recording.svg --template window_frame --loop-delay 8000

release: setup-release ## build all packages and an apt and dnf repository in target/dist (to sign: KEY=you@example.org)
	scripts/release.sh

## Parts of make check
.PHONY: format clippy doc shellcheck tidy deny

format: ## check the formatting of the code
	cargo fmt --all --check
	cargo fmt --manifest-path fuzz/Cargo.toml --check

clippy: ## run the Rust lints; warnings are errors
	cargo clippy --locked --workspace --all-targets -- -D warnings
	cargo clippy --locked --manifest-path fuzz/Cargo.toml --target-dir $${CARGO_TARGET_DIR:-target} --all-targets -- -D warnings

doc: ## build the API documentation in target/doc; warnings are errors
	RUSTDOCFLAGS="-D warnings" cargo doc --locked --workspace --no-deps --document-private-items

shellcheck: setup-shellcheck ## lint the shell scripts
	scripts/shellcheck.sh

tidy: ## check the project's own rules
	cargo xtask tidy

deny: cargo-deny ## check the licences, duplicates and sources of dependencies
	cargo deny --locked check --hide-inclusion-graph licenses bans sources

## Parts of make test-long
.PHONY: test-extended test-first-run advisories fuzz-replay fuzz arm test-arm test-deb test-release upgrade test-manual test-ansible test-postgresql test-debian-13 test-newest test-drbd test-volume test-power-cuts interop test-keepalived soak stalls chaos chaos-data chaos-site chaos-compose sim mutants test-cgroup-v1

test-extended: setup-test-full ## run the slow variations of the tests in make test-full
	$(RUN_TESTS)

test-first-run: setup-test-release ## run make demo and make test from nothing, in minimal roots of Debian 12 and 13 (option: ONLY=trixie)
	status=0; for suite in $(or $(ONLY),bookworm trixie); do $(SUDO) scripts/test/fresh-root.sh $$suite demo test || status=1; done; exit $$status

advisories: cargo-deny ## check dependencies for known vulnerabilities (downloads the advisory database)
	cargo deny --locked check advisories

fuzz-replay: ## build the fuzz targets and run their saved inputs once
	fuzz/replay.sh

fuzz: setup-fuzz ## fuzz the parsers, sockets and core (a minute for each target)
	fuzz/run.sh $(FUZZ_SECONDS) $(FUZZ_TARGETS)

# What differs on arm64 are the types of the C library, which only systole-sys uses.
arm: ## type-check the program for armhf and its system calls for arm64, with musl and Debian's Rust
	scripts/static.sh armhf check --quiet $(PROGRAMS) --package systole-replica && scripts/static.sh arm64 check --quiet --package systole-sys || \
		{ [ $$? = 69 ] && echo "SKIPPED arm64 and armhf: Debian's Rust is not available"; }

test-arm: setup-test-release ## run the unit tests of types, guard, core, wire and sys in arm64 and armhf emulators
	scripts/test/arm.sh $(SUDO)

test-deb: deb ## install, run and remove the Debian package under a temporary systemd
	$(SUDO) scripts/test/install.sh $${CARGO_TARGET_DIR:-target}/debian/systole.deb

test-release: setup-release setup-test-release ## install, upgrade and remove each package of target/dist in a temporary root
	$(SUDO) scripts/test/release.sh

upgrade: setup-test-full setup-deb ## test mixed pairs and the package upgrade for each released version
	$(RUN_TESTS)
	set -e; for commit in $(RELEASED); do scripts/released-deb.sh $$commit $$(cargo xtask earlier $$commit systole); done
	SYSTOLE_PROGRAM=$${CARGO_TARGET_DIR:-target}/debug/systole scripts/build-deb.sh $${CARGO_TARGET_DIR:-target}/upgrade
	$(SUDO) scripts/test/upgrade.sh $${CARGO_TARGET_DIR:-target}/upgrade/systole.deb $(RELEASED:%=target/earlier/%.deb)

test-manual: setup-test-full ## run the commands of the French tutorial and the migration guide on two machines with systemd
	$(RUN_TESTS)

test-ansible: setup-test-full setup-ansible ## set up and upgrade a pair and its witness with the Ansible role
	$(RUN_TESTS)

test-postgresql: setup-test-full ## repeat the main PostgreSQL tests with versions 13 and 18, and test a major upgrade
	scripts/conda-programs.sh postgresql-13 postgresql-18
	$(RUN_TESTS)

test-debian-13: export THROWAWAY_ROOT = $(abspath $(or $(CARGO_TARGET_DIR),target))/roots/databases
test-debian-13: setup-test-full setup-test-release ## repeat the database tests with Debian 13's MariaDB and PostgreSQL
	$(SUDO) scripts/test/debian-13.sh "$$THROWAWAY_ROOT"
	scripts/build.sh test --locked --workspace --no-run
	scripts/rust.sh test --locked --workspace --test daemons $(AS_ROOT) -- $(or $(ONLY),install::mariadb:: install::data::)

test-newest: export THROWAWAY_ROOT = $(abspath $(or $(CARGO_TARGET_DIR),target))/roots/newest
test-newest: setup-test-full setup-test-release ## type the guides with the newest OpenSSH, Docker, Compose, MariaDB and PostgreSQL
	rm -rf target/conda/newest-compose
	scripts/conda-programs.sh newest-compose
	$(SUDO) scripts/test/newest-root.sh "$$THROWAWAY_ROOT" target/conda/newest-compose
	scripts/build.sh test --locked --workspace --no-run
	scripts/rust.sh test --locked --workspace --test daemons $(AS_ROOT) -- $(or $(ONLY),$(GUIDE_TESTS))
	@echo "These versions passed. Update docs/packages.md:"; cat "$$THROWAWAY_ROOT/versions"

test-drbd: setup-volume $(if $(SYSTOLE_PROGRAM),,programs) ## test DRBD by hand in two QEMU guests: scenarios, then random faults (option: CHAOS_MINUTES=60)
	CHAOS_MINUTES=$(CHAOS_MINUTES) $(if $(CHAOS_SEED),CHAOS_SEED=$(CHAOS_SEED)) $(SUDO) scripts/volume/scenarios.py --drbd $$(dirname $(PROGRAM)) $(ONLY)

test-volume: setup-test-full setup-volume $(if $(SYSTOLE_PROGRAM),,programs) ## test the replicated volume in two QEMU guests (options: ONLY=guide FAULTS=30 SOAK_MINUTES=15)
	$(SUDO) scripts/volume/image.sh --mysql
	SYSTOLE_RELEASED=$$($(XTASK) earlier $(lastword $(RELEASED)) systole) $(SUDO) scripts/volume/scenarios.py $$(dirname $(PROGRAM)) $(ONLY)
	$(if $(ONLY),,GUEST_SUITE=trixie $(SUDO) scripts/volume/scenarios.py $$(dirname $(PROGRAM)) guide foreign_configuration)

interop: setup-test ## run the remaining scenarios against Debian's Heartbeat (an hour)
	$(RUN_TESTS)

test-keepalived: setup-test ## compare imported configurations with real keepalived under the same faults
	$(RUN_TESTS)

soak: setup-test ## run mixed Heartbeat and Systole pairs on a bad network (option: SYSTOLE_SOAK_SECONDS=1800)
	$(RUN_TESTS)

stalls: setup-test ## test random daemon stalls, CPU starvation and filtered heartbeats (options: STALLS=1000 STARVED_FAST=3600)
	$(RUN_TESTS)

chaos: setup-test-full ## inject random faults into real daemons and report each outage (14 minutes; options: CHAOS_MINUTES=15 CHAOS_SEED=7)
	CHAOS_MINUTES=$(CHAOS_MINUTES) $(if $(CHAOS_SEED),CHAOS_SEED=$(CHAOS_SEED)) $(RUN_TESTS)

chaos-data: setup-test-full ## count lost commits of PostgreSQL under random faults, with Systole and with Patroni (option: CHAOS_MINUTES=60)
	CHAOS_MINUTES=$(CHAOS_MINUTES) $(if $(CHAOS_SEED),CHAOS_SEED=$(CHAOS_SEED)) $(RUN_TESTS)

test-power-cuts: setup-test-full ## look for every commit of MariaDB on each disk, after 30 power cuts of both nodes
	$(RUN_TESTS)

chaos-site: setup-test-full ## count lost comments and uploads of WordPress under random faults (option: CHAOS_MINUTES=15)
	CHAOS_MINUTES=$(CHAOS_MINUTES) $(if $(CHAOS_SEED),CHAOS_SEED=$(CHAOS_SEED)) $(RUN_TESTS)

chaos-compose: CHAOS_MINUTES = 15
chaos-compose: setup-test-full ## test a Compose project with MariaDB on the host, and under random faults (option: CHAOS_MINUTES=15)
	CHAOS_MINUTES=$(CHAOS_MINUTES) $(if $(CHAOS_SEED),CHAOS_SEED=$(CHAOS_SEED)) $(RUN_TESTS)

sim: ## simulate clusters with random faults and check the invariants (options: SIM_SEEDS=1000 SIM_FROM=500000 SIM_KINDS=data)
	@failed=; for kind in $(SIM_KINDS); do \
		case $$kind in \
		scopes) arguments="scopes --stride $(SIM_STRIDE)";; \
		data|accidents|observer) arguments="check --$$kind --from $(SIM_FROM) --seeds $$(($(SIM_SEEDS) / 5))";; \
		*) arguments="check --$$kind --from $(SIM_FROM) --seeds $(SIM_SEEDS)";; \
		esac; \
		$(SIMULATOR) $$arguments --jobs $$(nproc) || failed="$$failed $$kind"; \
	done; \
	if [ -n "$$failed" ]; then echo "failed: make sim, in$$failed"; exit 1; fi

sim-supervisor: ## simulate the supervisor with random jobs, edits and restarts (option: SIM_SEEDS=1000)
	SUPERVISOR_SEEDS=$(SIM_SEEDS) cargo test --locked --package systole-supervisor --lib random_jobs

mutants: ## check that the tests detect each deliberate bug in the core
	cargo xtask mutants --jobs 2

test-cgroup-v1: ## test real-time scheduling in a control group without a budget (needs cgroup v1 and CONFIG_RT_GROUP_SCHED)
	$(RUN_TESTS)

## Measurements
.PHONY: bench bench-failover bench-twin bench-site bench-lab bench-volume sim-mutants

# Building the test `executable` builds systoled, with the same libraries as the benchmarks.
bench: ## measure a pair's failover times, heartbeat latency and idle cost
	cargo bench --locked --workspace --no-run --test executable
	cargo bench --locked --workspace

# `cargo bench` would measure a build with the features of the tests, rather than the package's.
bench-failover: setup-failover $(if $(SYSTOLE_PROGRAM),,programs) ## compare Systole with Heartbeat, keepalived and Pacemaker (shorter: FAILOVER=short)
	cargo test --locked --workspace --bench failover $(AS_ROOT) -- $(FAILOVER) program=$$(realpath $(PROGRAM))

bench-twin: setup-test-full setup-twin $(if $(SYSTOLE_PROGRAM),,programs) ## compare the outages of a pair and a single server (options: ONLY=nginx, php or compose, ACTIONS=move)
	SYSTOLE_PROGRAM=$$(realpath $(PROGRAM)) cargo test --locked --workspace --test daemons $(AS_ROOT) -- --ignored --nocapture site::twin::

bench-routes: setup-test-full ## measure the delays and the API requests of a route
	cargo build --locked --workspace
	cargo test --locked --workspace --test daemons $(AS_ROOT) -- --ignored --nocapture --test-threads 4 routes::benchmark::

bench-site: setup-test-full setup-site $(if $(SYSTOLE_PROGRAM),,programs) ## measure the lag and the cost of mirrored directories (option: ONLY=fifty)
	SYSTOLE_PROGRAM=$$(realpath $(PROGRAM)) cargo test --locked --workspace --test mirror $(AS_ROOT) -- --ignored --nocapture --test-threads 1 benchmark::$(ONLY)

bench-lab: setup-test-full setup-failover setup-twin ## measure failover, witness and commit timings on an idle machine (option: ONLY=NAME)
	$(RUN_TESTS)

bench-volume: setup-test-full setup-volume $(if $(SYSTOLE_PROGRAM),,programs) ## compare the commit rates of one server, a volume and the drivers (option: ONLY="single volume mariadb")
	$(SUDO) scripts/volume/bench.py $$(dirname $(PROGRAM)) $(ONLY)

sim-mutants: ## check that the simulator detects each deliberate bug in the core
	cargo xtask mutants --rules --seeds $(SIM_SEEDS) --seconds 600 --jobs 2

# Prerequisites of the targets above.
.PHONY: help programs released-programs cargo-deny

# The newest release. make test-full builds it itself if it is missing.
XTASK = cargo xtask
released-programs:
	$(XTASK) earlier $(lastword $(RELEASED)) systole

setup-test:
	scripts/setup-test.sh

setup-test-full:
	scripts/setup-test.sh test-full
	scripts/conda-programs.sh minio moto_server
	scripts/docker-programs.sh

setup-%:
	scripts/setup-test.sh $*

# Building it takes about four minutes on two cores, so conda-forge's build is preferred.
cargo-deny deny advisories: export PATH := $(PATH):$(CURDIR)/target/conda/cargo-deny/bin
cargo-deny:
	@command -v cargo-deny >/dev/null || ! command -v micromamba >/dev/null || scripts/conda-programs.sh cargo-deny
	@command -v cargo-deny >/dev/null || cargo install --locked cargo-deny@0.20.2

# The programs of the package.
programs:
	scripts/programs.sh $(PROGRAMS) --package systole-replica --package systole-manual

# Everything the project does, each by one plain command.
# Targets that depend on a setup-* install the Debian packages they need, Rust too; the others need Rust only.

# Namespaces, raw sockets and addresses need root. A user with sudo gives it to the programs that cargo starts,
# not to cargo.
ifneq ($(shell id -u),0)
SUDO = sudo --preserve-env
AS_ROOT = --config 'target."cfg(unix)".runner = ["sudo", "--preserve-env"]'
endif

# What make demo tells the demo, for example: make demo ARGS=--keep
ARGS =

# The versions that count as released.
RELEASED = 02177fe 9753fecf

# How many random stops make stalls makes, and with how many pairs side by side.
STALLS = 1000
STALLS_PAIRS = 8

# How long make chaos goes on, and by which seed; without one it takes another each time.
CHAOS_MINUTES = 7
CHAOS_SEED =
# 0: the pair has no null-modem.
export CHAOS_SERIAL = 1

# How many seeds make sim plays, and of how many cases of the small scopes it tries one.
SIM_SEEDS = 20000
SIM_STRIDE = 50

# How long make fuzz runs each target, and which: make fuzz FUZZ_SECONDS=600 FUZZ_TARGETS="core serial"
FUZZ_SECONDS = 60
FUZZ_TARGETS =

# What make bench-failover runs: short, or whole, which takes an hour and a half; then products, profiles and scenarios, for
# example: make bench-failover FAILOVER="whole systole keepalived fast power-cut"
FAILOVER = whole

# The GnuPG key that signs a release: its fingerprint or mail address.
export KEY =

# Where make install puts things; DESTDIR is a tree that is being made, for a package.
export PREFIX = /usr/local
export DESTDIR =

.PHONY: help demo test upgrade interop soak stalls chaos chaos-data test-drbd sim sim-mutants fuzz bless check format clippy tidy deny advisories bench bench-failover deb test-deb release test-release arm test-arm install uninstall cargo-deny
.DEFAULT_GOAL := help

help: ## this list
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' Makefile | expand -t 16

demo: setup-demo ## two nodes on this machine, real Apache, every failure of the tutorial
	packaging/rust.sh run --locked --package systole $(AS_ROOT) -- demo $(ARGS)

test: setup-test ## all tests, also those of the documentation; one alone: cargo test NAME
	packaging/rust.sh xtask test $(SUDO)

upgrade: setup-test setup-deb ## the released versions beside today's, and the change from each to today's: many sets of files, units that people changed
	set -e; for commit in $(RELEASED); do \
		program=$$(cargo xtask earlier $$commit systole); \
		packaging/released-deb.sh $$commit $$program; \
		programs="$$programs$${programs:+:}$$program"; \
	done; \
	SYSTOLE_RELEASED=$$programs cargo test --locked --package systole --test daemons --no-fail-fast $(AS_ROOT) -- \
		upgrade:: --include-ignored --test-threads 1
	SYSTOLE_PROGRAM=$${CARGO_TARGET_DIR:-target}/debug/systole packaging/build-deb.sh $${CARGO_TARGET_DIR:-target}/upgrade
	$(SUDO) packaging/test-upgrade.sh $${CARGO_TARGET_DIR:-target}/upgrade/systole.deb $(RELEASED:%=target/earlier/%.deb)

interop: setup-test ## every scenario beside Debian's Heartbeat, with two, one and none of it; about an hour
	cargo test --locked --package systole --test daemons --no-fail-fast $(AS_ROOT) -- \
		interop:: --include-ignored --skip half_an_hour --test-threads 1

soak: setup-test ## one Heartbeat and one of ours for half an hour on a bad network, both ways round: an hour
	cargo test --locked --package systole --test daemons --no-fail-fast $(AS_ROOT) -- \
		interop::half_an_hour --include-ignored --test-threads 1

stalls: setup-test ## daemons stopped at random 1,000 times, cores starved, beats filtered: nothing moves; two hours (STALLS=100 STARVED_FAST=60)
	STALLS=$(STALLS) STALLS_PAIRS=$(STALLS_PAIRS) cargo test --locked --package systole --test daemons --no-fail-fast $(AS_ROOT) -- \
		stalls:: wire:: --include-ignored --nocapture --test-threads 1

chaos: setup-test ## random misfortunes of real machines for seven minutes: how long was there no page, and after what (CHAOS_MINUTES=60 CHAOS_SEED=7)
	CHAOS_MINUTES=$(CHAOS_MINUTES) $(if $(CHAOS_SEED),CHAOS_SEED=$(CHAOS_SEED)) cargo test --locked --package systole --test daemons $(AS_ROOT) -- \
		chaos:: --include-ignored --nocapture --test-threads 1

chaos-data: setup-test ## the same misfortunes for PostgreSQL under Systole and under Patroni: is a confirmed row lost? (CHAOS_MINUTES=60)
	CHAOS_MINUTES=$(CHAOS_MINUTES) $(if $(CHAOS_SEED),CHAOS_SEED=$(CHAOS_SEED)) cargo test --locked --package systole --test daemons $(AS_ROOT) -- \
		postgresql::measured --include-ignored --nocapture

test-drbd: setup-drbd ## real DRBD in two QEMU guests: each story, then misfortunes (CHAOS_MINUTES=60)
	cargo build --locked --profile deb --package systole
	CHAOS_MINUTES=$(CHAOS_MINUTES) $(if $(CHAOS_SEED),CHAOS_SEED=$(CHAOS_SEED)) $(SUDO) packaging/drbd/test.sh

sim: ## whole clusters from seeds with faults, judged by invariants; half an hour on two processors (SIM_SEEDS=1000); .ci/run plays 1,000 of 20,000
	cargo run --locked --profile sim --package systole-sim -- kept
	cargo run --locked --profile sim --package systole-sim -- hunt --seeds $(SIM_SEEDS) --jobs 2
	cargo run --locked --profile sim --package systole-sim -- hunt --data --seeds $$(($(SIM_SEEDS) / 5)) --jobs 2
	cargo run --locked --profile sim --package systole-sim -- hunt --harmless --seeds $(SIM_SEEDS) --jobs 2
	cargo run --locked --profile sim --package systole-sim -- hunt --pulse --seeds $(SIM_SEEDS) --jobs 2
	cargo run --locked --profile sim --package systole-sim -- scopes --stride $(SIM_STRIDE) --jobs 2

fuzz: setup-fuzz ## arbitrary bytes for parsers, sockets and core, guided by coverage; a minute for each target
	fuzz/run.sh $(FUZZ_SECONDS) $(FUZZ_TARGETS)

sim-mutants: ## the judge is judged: each deliberate mistake in the core must be found with the seeds of make sim
	cargo xtask mutants --rules --seeds $(SIM_SEEDS) --seconds 600 --jobs 2

bless: ## writes what the scenarios do now as what is expected of them; the diff is the review
	SCENARIOS=bless cargo test --locked --package systole-sim --test scenarios

check: format clippy tidy deny ## format, lints, house rules, licences

format: ## layout of the code
	cargo fmt --all --check
	cargo fmt --manifest-path fuzz/Cargo.toml --check

clippy: ## lints, warnings are errors
	cargo clippy --locked --workspace --all-targets -- -D warnings
	cargo clippy --locked --manifest-path fuzz/Cargo.toml --target-dir $${CARGO_TARGET_DIR:-target} --all-targets -- -D warnings

tidy: ## house rules that no other tool checks
	cargo xtask tidy

deny: cargo-deny ## licences, duplicates and origins of dependencies
	cargo deny --locked check --hide-inclusion-graph licenses bans sources

advisories: cargo-deny ## known holes in dependencies; fetches the database of advisories
	cargo deny --locked check advisories

bench: ## figures of docs/benchmarks/pair.md
	cargo bench --locked --workspace

bench-failover: setup-failover ## the same faults for Systole and three other products; FAILOVER=short for 15 minutes
	cargo bench --locked --package systole --bench failover $(AS_ROOT) -- $(FAILOVER)

deb: setup-deb ## a Debian package for machines like this one, in target/debian
	packaging/build-deb.sh
	packaging/test-deb.sh $${CARGO_TARGET_DIR:-target}/debian/systole.deb

test-deb: deb ## that package is installed, run and removed under a throw-away systemd
	$(SUDO) packaging/test-install.sh $${CARGO_TARGET_DIR:-target}/debian/systole.deb

release: setup-release ## packages for all machines in target/dist, a source for apt and dnf; KEY=you@example.org signs it
	packaging/release.sh

test-release: setup-release setup-test-release ## each package of target/dist is installed, upgraded and removed in a root of its own
	$(SUDO) packaging/test-release.sh

# What differs on arm64 are the types of the C library, which only systole-sys uses.
arm: ## type check with musl and Debian's Rust: the program for armhf, its system calls for arm64
	packaging/static.sh armhf check --quiet --package systole && packaging/static.sh arm64 check --quiet --package systole-sys || \
		{ [ $$? = 69 ] && echo "SKIPPED arm64 and armhf: Debian's Rust cannot be had here"; }

test-arm: setup-test-release ## the unit tests of core, wire and sys for arm64 and armhf, under an emulator
	packaging/test-arm.sh $(SUDO)

# SYSTOLE_PROGRAM names a program that is built already.
install: ## onto this machine below PREFIX (/usr/local), or into DESTDIR; make uninstall takes it away
	$(if $(SYSTOLE_PROGRAM),,SYSTOLE_VERSION=$$(packaging/version.sh) cargo build --locked --release --package systole)
	$(if $(SYSTOLE_PROGRAM),,cargo xtask manual $${CARGO_TARGET_DIR:-target}/release/systole)
	set -e; bundle=$$(mktemp -d); trap 'rm -r "$$bundle"' EXIT; \
		packaging/bundle.sh $(or $(SYSTOLE_PROGRAM),$${CARGO_TARGET_DIR:-target}/release/systole) "$$bundle"; \
		sh "$$bundle/install.sh"

uninstall: ## what make install brought; the node hands over first, your files stay
	packaging/install.sh uninstall

setup-test:
	packaging/setup-test.sh
	packaging/moto.sh

setup-%:
	packaging/setup-test.sh $*

# Built once, about four minutes on two cores.
cargo-deny:
	@command -v cargo-deny >/dev/null || cargo install --locked cargo-deny@0.20.2

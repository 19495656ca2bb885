# Everything that a developer does, a line each. Needs Debian 12 with Swift 6.3, git and make;
# the Debian packages that are missing are installed on the way (scripts/dependencies).

BIN   := .build/release
# Its own TMPDIR: the package manager leaves empty directories behind.
BUILD := TMPDIR=$(CURDIR)/.build/tmp swift build -c release --static-swift-stdlib -Xlinker -s \
	-Xswiftc -cross-module-optimization
# By name: the static toolchain has no Testing module, which the targets for tests need.
PROGRAMS := matriarch-guard matriarch-proxy matriarchd matriarch matriarch-simulate matriarch-lab matriarch-nemesis
SEEDS ?= 1..1000
BASE ?= HEAD~20

.PHONY: help deps build deb reproducible demo demo-regions test lint simulate nemesis short-nemesis soak jepsen fuzz sanitize previous versions mutants bench compare docs clean

help:                ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-12s %s\n", $$1, $$2 }' Makefile

deps:                ## install the Debian packages that are missing
	@scripts/dependencies

build: deps          ## all programs, as they are shipped, into .build/release
	@mkdir -p .build/tmp
	@set -e; for program in $(PROGRAMS); do echo "building $$program"; $(BUILD) --product $$program; done
	@rm -rf .build/tmp

deb: build           ## a package for Debian 12; the same commit gives the same bytes
	@rm -f matriarch_*.deb
	@packaging/debian/build $(BIN)

reproducible: build  ## the package has the bytes of one built in another clone of the same commit, OTHER=DIRECTORY
	$(MAKE) -C $(OTHER) build
	@package=$$($(OTHER)/packaging/debian/build $(OTHER)/$(BIN) $(OTHER)) && ours=$$(packaging/debian/build $(BIN)) && \
		cmp "$$package" "$$ours" && echo "the same bytes: $${ours##*/}"

demo: build          ## a herd of three on this machine: loss, return, switchover (KEEP=1 leaves it running)
	$(BIN)/matriarch-lab demo $(if $(KEEP),--keep)

demo-regions: build  ## nine nodes in five regions on this machine: the leadership goes to another one and back
	$(BIN)/matriarch-lab demo --regions

# Suites that start programs run apart from exit tests: those wait for any child of the test process. The simulator's
# stories run apart from real Postgres: they take all cores for minutes, and deadlines pass.
# An optimised build keeps one core busy; the fuzzer, which has a build of its own, gets the other.
test: deps lint      ## everything that CI runs: style, all suites (as root: the cluster suite too), simulation
	@scripts/dependencies clients
	@scripts/vip-manager || echo "vip-manager can't be had: its test is skipped"
	$(MAKE) --jobs=2 --output-sync build fuzz SECONDS=3
	swift test --skip ClusterTests --skip CommandTests --skip PackageTests --skip SimulatorTests
	swift test --skip-build --filter SimulatorTests
	swift test --skip-build --no-parallel --filter CommandTests
	swift test --skip-build --no-parallel --filter ClusterTests
	swift test --skip-build --no-parallel --filter PackageTests
	$(MAKE) --jobs=2 --output-sync --old-file=build simulate SEED= SEEDS=1..150 $$([ "$$(id -u)" != 0 ] || echo short-nemesis)

# The same strikes each time, so that a red run can be repeated. It waits most of the time; the simulator takes what is left.
short-nemesis:
	$(BIN)/matriarch-nemesis --minutes 5 --seed 1 --history .build/nemesis-$(shell date +%s).jsonl

lint:                ## formatting, as .swift-format says
	swift format lint --strict --recursive Sources Tests Package.swift

simulate: build      ## the deciding code in a hostile simulated world; SEED=7 traces one, SEEDS=1..5000 runs many
	nice -n 19 $(BIN)/matriarch-simulate $(if $(SEED),--seed $(SEED),--seeds $(SEEDS))

nemesis: build       ## a real herd is broken in ever new ways while clients write; MINUTES=10 SEED=1 NODES=5, as root
	$(BIN)/matriarch-nemesis $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) \
		$(if $(NODES),--nodes $(NODES)) --history .build/nemesis-$(shell date +%s).jsonl

soak: build          ## pgbench with a failover each minute: nothing may grow; MINUTES=120, as root
	$(BIN)/matriarch-nemesis soak --minutes $(or $(MINUTES),120)

jepsen: build        ## the faults and the workload of Patroni's Jepsen suite, on five nodes; MINUTES=30 for each, as root
	for strike in halves ring isolate switchover kill-postgres,kill-matriarchd; do \
		$(BIN)/matriarch-nemesis --nodes 5 --loads rows --only $$strike \
		--minutes $(or $(MINUTES),30) --history .build/$$strike-$(shell date +%s).jsonl || exit 1; done

fuzz:                ## what outsiders can say, given to what reads it; SECONDS=600 for each, READERS='peer client', KEEP=1
	@scripts/fuzz $(or $(SECONDS),600) $(READERS)

sanitize: build      ## the suites and real herds, under the address sanitizer and then the thread sanitizer
	@scripts/dependencies clients
	@scripts/sanitize

previous:            ## the programs of an earlier commit (BASE=HEAD~20), for tests of two versions together
	@rm -rf .build/previous && git worktree prune && git worktree add --force --detach .build/previous $(BASE)
	$(MAKE) -C .build/previous build

versions: previous   ## a herd goes from that version to this one and back, node by node
	swift build --build-tests
	MATRIARCH_PREVIOUS=$(CURDIR)/.build/previous/.build/release swift test --skip-build --filter VersionTests

mutants:             ## which mistakes in the deciding code nobody notices; ONLY='vote|lease': those with such a word
	swift scripts/mutants.swift '$(ONLY)'

bench: build         ## time without writes for each kind of loss, beside the raw floor; memory and CPU when idle
	$(BIN)/matriarch-lab bench

compare: build       ## the same faults for Matriarch, Patroni and repmgr on this machine, as root; an hour
	@scripts/dependencies rivals
	$(BIN)/matriarch-lab compare

docs: deps           ## write the texts that are made from the tables of settings and metrics
	REWRITE=1 swift test --filter 'GeneratedTextTests|MetricsTests'

clean:               ## remove all that was built
	swift package clean

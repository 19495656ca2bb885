# Everything that a developer does, a line each. Needs Debian 12 or 13 with Swift 6.3, git and make;
# the Debian packages that are missing are installed on the way (scripts/dependencies).

BIN   := .build/release
TIERS := /usr/bin/python3 -B scripts/tiers
ARM64_PACKAGE := .build/arm64/package
SEEDS ?= 1..1000
AGAINST ?= $(shell cd scripts/tiers && /usr/bin/python3 -B -c 'import plan; print(plan.RELEASE)')

.PHONY: help deps postgres build demo-programs deb deb-arm64 rpm release reproducible demo demo-regions check test test-long test-release test-package lint simulate \
	nemesis soak jepsen fuzz sanitize versions same mutants bench compare docs clean

help:                ## this list
	@awk -F ':.*## ' '/^## / { print "\n" substr($$0, 4) } /^[a-z0-9-]+:.*## / { printf "  make %-13s %s\n", $$1, $$2 }' Makefile

## Try it

demo: demo-programs  ## a cluster of three on this machine: loss, return, switchover, restore; KEEP=1 leaves it running, PG_MAJOR=18
	$(BIN)/matriarch-lab demo $(if $(KEEP),--keep)

demo-regions: demo-programs  ## nine nodes in five regions on this machine: the leadership goes to another one and back
	$(BIN)/matriarch-lab demo --regions

## Build

deps:                ## install the Debian packages that are missing
	@scripts/dependencies

# PG_MAJOR=18 chooses the version of PostgreSQL for everything below.
postgres: deps
	@scripts/fetch/postgres

build: deps          ## all programs, as they are shipped, into .build/release
	@scripts/build

demo-programs: postgres
	@MATRIARCH_DEMO=1 scripts/build

docs: deps           ## write the texts that are made from the tables of commands, settings and metrics
	REWRITE=1 swift test --filter 'GeneratedTextTests|MetricsTests'

clean:               ## remove all that was built
	swift package clean

## Test

# docs/internals/testing.md says what is in which tier.
check: postgres      ## lint and the suites that need no cluster; ONLY='word|word' narrows it, PG_MAJOR=18
	@$(TIERS) check --only '$(ONLY)'

lint: deps           ## swift format, shellcheck and ruff, on the files that have changed since they last passed
	@scripts/lint

test: postgres       ## what CI runs, as root: those, real clusters, the package, the simulator and a short nemesis
	@$(TIERS) test --only '$(ONLY)'

test-long: postgres  ## the gate: all other cluster tests, once; or one part, such as PART=upgrade (docs/internals/testing.md)
	@$(TIERS) test-long --part '$(PART)' --only '$(ONLY)'

test-release: postgres ## before a release: all parts, on all versions of PostgreSQL; more than three hours
	@$(TIERS) test-release --part '$(PART)' --only '$(ONLY)'

versions:            ## a cluster goes from the last release to this code and back, node by node
	@$(MAKE) --no-print-directory test-long PART=versions

## Search for faults

simulate: build      ## the deciding code in a hostile simulated world; SEED=7 traces one, SEEDS=1..5000 runs many
	nice -n 19 $(BIN)/matriarch-simulate $(if $(SEED),--seed $(SEED),--seeds $(SEEDS))

nemesis: build postgres ## a real cluster is broken in ever new ways while clients write; MINUTES=10 SEED=1 NODES=5 ARCHIVE=1 OPERATOR=1 SESSIONS=1 ALARMS=1, as root
	$(if $(OPERATOR),scripts/fetch/postgres 18 $(if $(PG_MAJOR),,&& scripts/fetch/postgres-minors))
	$(BIN)/matriarch-nemesis $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) \
		$(if $(NODES),--nodes $(NODES)) $(if $(ARCHIVE),--archive) $(if $(OPERATOR),--operator) \
		$(if $(SESSIONS),--keep-sessions) $(if $(ALARMS),--alarms) \
		--history .build/nemesis-$(shell date +%s).jsonl

soak: build postgres ## pgbench with a failover each minute: nothing may grow; MINUTES=120, as root
	$(BIN)/matriarch-nemesis soak --minutes $(or $(MINUTES),120)

jepsen: build postgres ## the faults and the workload of Patroni's Jepsen suite, on five nodes; MINUTES=30 for each, as root
	for strike in halves ring isolate switchover kill-postgres,kill-matriarchd; do \
		$(BIN)/matriarch-nemesis --nodes 5 --loads rows --only $$strike \
		--minutes $(or $(MINUTES),30) --history .build/$$strike-$(shell date +%s).jsonl || exit 1; done

fuzz:                ## what outsiders can say, given to what reads it; SECONDS=600 for each, READERS='peer client', KEEP=1
	@scripts/fuzz $(or $(SECONDS),600) $(READERS)

sanitize: build postgres ## the suites and real clusters, under the address sanitizer and then the thread sanitizer
	@scripts/dependencies clients
	@scripts/sanitize

same:                ## a refactoring decides as before: RECORD=1 first, on the code before; SEEDS=1..300
	@scripts/same $(if $(RECORD),record,compare) $(if $(filter file,$(origin SEEDS)),1..300,$(SEEDS))

mutants:             ## which mistakes in the deciding code nobody notices; ONLY='vote|lease': those with such a word
	swift scripts/mutants.swift '$(ONLY)'

## Measure

bench: build postgres ## all benchmarks; PART=releases: downtime, rejoin and idle cost beside the last release, or AGAINST=COMMIT
	@for commit in $(AGAINST); do scripts/build-release $$commit || exit 1; done
	$(if $(filter large throughput,$(or $(PART),throughput)),scripts/dependencies compare && scripts/fetch/patroni && tini -s --) \
	$(BIN)/matriarch-lab bench $(PART:%=--only-%) $(AGAINST:%=--against $(CURDIR)/.build/releases/%/.build/release)
	$(if $(PART),,@$(TIERS) test-long --part figures)

compare: build       ## the same faults for Matriarch and its peers, as root; 90 minutes, or a part: ONLY=repmgr FAULT=boot LOAD=idle
	@scripts/dependencies compare
	@scripts/fetch/patroni
	@scripts/fetch/pg-auto-failover
	@# tini reaps orphans at once, as systemd does. Patroni takes a dead postmaster for alive until then.
	tini -s -- $(BIN)/matriarch-lab compare $(if $(ONLY),--only $(ONLY)) $(if $(FAULT),--fault $(FAULT)) $(if $(LOAD),--load $(LOAD))

## Package and release

deb: build           ## the packages for Debian 12 and 13; the same commit gives the same bytes
	@rm -f matriarch_*.deb matriarch-nemesis_*.deb
	@packaging/debian/build $(BIN) . matriarch
	@packaging/debian/build $(BIN) . matriarch-nemesis

deb-arm64:           ## the package for arm64, which is experimental; cross-compiled with a Swift that it fetches from Debian sid
	@rm -rf $(ARM64_PACKAGE)
	@scripts/build-arm64 $(ARM64_PACKAGE)

rpm: build           ## a package for EL9
	@scripts/dependencies rpm
	@rm -f matriarch-*.rpm
	@packaging/rpm/build $(BIN)

release:             ## all files of a release, into dist: packages, a signed apt repository, checksums, licences; KEY=FINGERPRINT or KEY=FILE, WITHOUT_ARM64=1
	@scripts/dependencies release
	@packaging/release/check "$$KEY"
	@rm -rf dist $(ARM64_PACKAGE)
	@scripts/build
	@$(if $(WITHOUT_ARM64),,scripts/build-arm64 $(ARM64_PACKAGE))
	@packaging/release/assemble $(BIN) dist "$$KEY" $(if $(WITHOUT_ARM64),,$(ARM64_PACKAGE)/*.deb)

reproducible: build  ## the package has the bytes of one built in another clone of the same commit, OTHER=DIRECTORY
	$(MAKE) -C $(OTHER) build
	@package=$$($(OTHER)/packaging/debian/build $(OTHER)/$(BIN) $(OTHER)) && ours=$$(packaging/debian/build $(BIN)) && \
		cmp "$$package" "$$ours" && echo "the same bytes: $${ours##*/}"

test-package: deps   ## install the release in dist, upgrade to it and fail over, as root; SYSTEM=debian-12, debian-13, ubuntu-24.04 or rocky-9
	@$(TIERS) test-package --system '$(or $(SYSTEM),debian-12)'

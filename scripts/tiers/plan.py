"""Which test runs in which tier (docs/internals/testing.md).

Patterns are searched in the names that `swift test list` prints. A new test joins the tier of its target, unless a
pattern here moves it. Stages and patterns stand in the order in which they start: the slowest first.
"""

import os
import random
from dataclasses import replace

from job import ROOT
from stage import COMPUTES, Split, Stage

# The last release, with which this code must run in one cluster.
RELEASE = "485e954"
# Release 0.2, whose agents know neither TLS nor rotations.
OLDEST = "413b857"
# Fresh for each run of the long tier, and printed.
SEED = int(os.environ.get("SEED") or random.randrange(1_000, 1_000_000_000))
OTHER_MAJORS = (14, 16, 17, 18)

# A build that nobody debugs is faster without debug information.
LEAN = " -debug-info-format none" if os.environ.get("CI") else ""

SETUP = [
    # An optimised build keeps one core busy; the build of the tests gets what is left.
    Stage("build programs", "scripts/build", minutes=30),
    Stage("build tests", "swift build --build-tests" + LEAN, share=COMPUTES),
    Stage("tools", "scripts/dependencies clients", share=1, optional=True),
    Stage(
        "vip-manager", "scripts/vip-manager", after=("tools",), share=1, optional=True
    ),
    Stage(
        "rivals",
        "scripts/dependencies rivals",
        after=("tools",),
        share=1,
        optional=True,
    ),
    Stage(
        "fetch minors",
        "scripts/postgres-minors",
        after=("tools",),
        share=1,
        optional=True,
    ),
    Stage("seaweedfs", "scripts/seaweedfs", share=1, optional=True),
    Stage("drivers", "scripts/drivers", after=("tools",), share=1, optional=True),
    Stage(
        "Debian image",
        "Tests/PackageTests/image.sh /var/cache/matriarch-test",
        after=("tools",),
        share=1,
        needs_root=True,
        optional=True,
    ),
    *(
        Stage(f"fetch {major}", f"scripts/postgres {major}", share=1, optional=True)
        for major in OTHER_MAJORS
    ),
    Stage(
        "build release",
        f"scripts/build-release {RELEASE} && scripts/build-release {OLDEST}",
        minutes=40,
    ),
]
# Real clusters mostly wait, and can't begin before all is built. So seeds and nemeses do not delay the builds.
TESTS_BUILT = ("build tests", "tools")
ALL_BUILT = (*TESTS_BUILT, "build programs")

# What the long tier takes out of the targets of the other two.
SLOW_CLUSTERS = (
    "/LogicalSlotTests/carried",
    "/RejoinTests/(brokenRecord|outrun)",
    "/ColdStartTests/(anyOrder|savepoints)",
    "^ClusterTests.*/CertificateTests/(change|issued|towardsTLS)",
    "^ClusterTests.*/TLSTests/waitsForAMember",
    "/SlotHandoverTests/",
    "^ClusterTests.*/CancelTests/everyKind",
    "^ClusterTests.*/RotationTests/(files|leaderDies|neverCommitted|withCertificates)",
    "^ClusterTests.*/JunkTests/",
    "/MischiefTests/together",
    "^ClusterTests.*/(Night|Stranger|BrokenPostgres|Truth|FirstLook|OperatorRole)Tests/",
    "^ClusterTests.*/(Handover|ClientAddress|OddNetwork|OwnFile|Hook|Laboratory)Tests/",
    "^ClusterTests.*/(Repository|BackupSchedule|Snapshot)Tests/",
    "^ClusterTests.*/FullDiskTests/troubledStandby",
    "^ClusterTests.*/HangTests/disk",
    "^ClusterTests.*/(DiskLimit|Tuning)Tests/",
    "/ReadinessFaultTests/",
    "/RuleChangeTests/(randomRules|frozenAgent)",
    "^ClusterTests.*/(SecurityAdvice|Replacement|MissingDisk)Tests/",
    "^ClusterTests.*/AdviceTests/(behind|byTheManual|retries)",
    "/HarmfulSettingsTests/refused",
    "/SwitchoverWaitTests/(askedThere|refused)",
)
# These run Debian's minor versions, which exist of one major version only.
MINORS = ("/ReadinessFaultTests/(minorUpdate|libraryAndProxy)",)
BACKUP_FAULTS = (
    "^ClusterTests.*/(Archive|BackupSchedule|Repository|Restore|Snapshot)FaultTests/",
    "/S3Tests/",
    "/RestoreTests/alone",
    "^ClusterTests.*/RestoreLifeTests/",
)
BACKUPS = (
    "^ClusterTests.*/(Archive|BackupSchedule|Repository|Restore|Snapshot)Tests/",
)
MOVING = ("MovingTests/",)
UPGRADE = (
    "^ClusterTests.*/Upgrade(Loss|Content|Failure|Restore|Check|Surroundings|Life)Tests/",
    "^ClusterTests.*/MajorUpgradeTests/",
)
UPGRADE_OF_SLOTS = ("/UpgradeContentTests/logicalSlot",)
FAILOVER_SLOTS = ("/FailoverSlotTests/",)
EACH_MISCHIEF = ("/MischiefTests/alone",)
CROWD = ("/CrowdTests/",)
REGIONS = ("^ClusterTests.*/RegionTests/", "/LaboratoryTests/regionsDemo")
CLIENTS = (
    "/DriverTests/",
    "/VirtualAddressTests/",
    "/HandoverTests/pooled",
    "/BalancerTests/",
    "^ClusterTests.*/ReplayTests/",
    "/ApplicationTests/psycopg",
    "/HookTests/name",
    "/WebTests/(metrics|page)",
)
VERSIONS = ("/VersionTests/", "/RuleChangeTests/twoVersions")
FIGURES = ("GuardBenchmark/", "PeersMeasurements/")

CLUSTERS = (
    *(
        f"^ClusterTests.*/{suite}Tests/"
        for suite in ("Loss", "Hang", "Member", "Quorum")
    ),
    "^ClusterTests",
    "^CommandTests",
)
STORY = (
    "/MischiefTests/together",
    "/ShortStoryTests/",
    "/CancelTests/cancelledCommitAndFailover",
)
ON_POSTGRES = ("^PostgresTests", "^PlatformTests", "^ProxyTests")
WAITING = (*ON_POSTGRES, "^PeersTests", "^HTTPTests", "^ControlTests")
SIMULATOR = ("^SimulatorTests",)
# Searches of the simulators that `make check` leaves out, and those that only the long tier runs.
SWEEPS = ("AdversaryTests/",)
LONG_SWEEPS = (
    "HistoryTests/aHerdComesThrough",
    "AdversaryTests/norDoManyMore",
    "^SimulatorTests.ArchiveTests/aLoss",
    "OutlookTests/theNextLossEndsAsForetold",
    "MinimiserTests/onlyWhatTheViolationNeedsIsLeft",
    "^SimulatorTests.(NetworkTrouble|RegionMove)Tests/",
    "SecurityTests/aLossAtAnyMoment",
    "ReadinessTests/aLossAtAnyMoment",
)
SLOW_ON_POSTGRES = ("^PostgresTests.(Archive|OwnFile|WALPlace)Tests/",)
FROM_15_ON = ("ArchiveTests/whatTwoPrimariesLeftIsArchivedByALibrary",)
NOT_AS_ROOT = ("ControlSocketTests/othersMayOnlyLook",)
MANUAL = ("^PackageTests.ManualTests/",)

WITHOUT_CLUSTER = [
    Stage("lint", "scripts/lint", share=COMPUTES),
    Stage(
        "targets",
        tests=WAITING,
        without=FIGURES + NOT_AS_ROOT + SLOW_ON_POSTGRES + MOVING,
        after=TESTS_BUILT,
        share=1,
    ),
    Stage(
        "unprivileged", tests=NOT_AS_ROOT, after=TESTS_BUILT, share=1, unprivileged=True
    ),
    Stage(
        "pure",
        tests=(r"^(?!Package|Cluster|Command)", *MANUAL),
        without=WAITING + SIMULATOR + LONG_SWEEPS,
        split=Split.TARGET,
        after=TESTS_BUILT,
        share=COMPUTES,
    ),
    Stage(
        "simulator",
        tests=SIMULATOR,
        without=LONG_SWEEPS,
        after=TESTS_BUILT,
        share=COMPUTES,
    ),
]

# Runs the programs that are built with the tests: a change costs one build, and that is not optimised.
CHECK = [
    replace(
        stage,
        without=stage.without + SWEEPS,
        variables={"MATRIARCH_BIN": str(ROOT / ".build/debug")},
    )
    for stage in WITHOUT_CLUSTER
]


def nemesis(
    name: str,
    minutes: int,
    seed: int,
    flags: str = "",
    after: tuple[str, ...] = ALL_BUILT,
) -> Stage:
    history = f".build/test-logs/nemesis-{seed}.jsonl"
    return Stage(
        name,
        f".build/release/matriarch-nemesis --minutes {minutes} --seed {seed} --history {history} {flags}",
        after=after,
        share=3,
        isolated=True,
        needs_root=True,
        minutes=minutes + 10,
    )


def simulator(name: str, first: int, count: int) -> Stage:
    command = f".build/release/matriarch-simulate --seeds {first}..{first + count - 1}"
    return Stage(name, command, after=ALL_BUILT, share=COMPUTES)


def on_major(major: int, stage: Stage) -> Stage:
    return replace(
        stage,
        name=f"{stage.name} on {major}",
        after=(*stage.after, f"fetch {major}"),
        variables={"PG_MAJOR": str(major)},
    )


clusters = Stage(
    "clusters",
    tests=CLUSTERS,
    without=(
        *SLOW_CLUSTERS,
        *REGIONS,
        *CLIENTS,
        *VERSIONS,
        *FAILOVER_SLOTS,
        *EACH_MISCHIEF,
        *CROWD,
        *BACKUP_FAULTS,
        *MOVING,
        *UPGRADE,
    ),
    after=ALL_BUILT,
)
story = Stage("story", tests=STORY, after=ALL_BUILT)
slow_clusters = Stage(
    "slow clusters",
    tests=SLOW_CLUSTERS,
    without=CLIENTS + REGIONS + MINORS,
    after=ALL_BUILT,
)
failover_slots = Stage("failover slots", tests=FAILOVER_SLOTS, after=ALL_BUILT)
mischief = Stage("mischief", tests=EACH_MISCHIEF, after=ALL_BUILT)
crowd = Stage("crowd", tests=CROWD, after=ALL_BUILT, alone=True, minutes=30)
regions = Stage("regions", tests=REGIONS, split=Split.TEST, after=ALL_BUILT, share=3)
upgrade = Stage(
    "upgrade", tests=UPGRADE, without=UPGRADE_OF_SLOTS, after=(*ALL_BUILT, "fetch 18")
)
package = Stage(
    "package", tests=("^PackageTests",), after=(*ALL_BUILT, "Debian image"), share=3
)

TEST = [
    # The same strikes each time, so that a red run can be repeated.
    nemesis("nemesis", minutes=1, seed=1, after=("build programs", "tools")),
    replace(
        package,
        name="install",
        tests=(
            "InstallationTests/(install|hardening|doctor|readiness|journal|security|power)",
        ),
    ),
    clusters,
    on_major(18, story),
    *(
        replace(stage, after=ALL_BUILT) if stage.tests else stage
        for stage in WITHOUT_CLUSTER
    ),
    simulator("simulator seeds", first=1, count=40),
]


def whole_major(major: int) -> list[Stage]:
    without = FIGURES + (FROM_15_ON if major < 15 else ())
    postgres = Stage(
        "Postgres", tests=ON_POSTGRES, without=without, after=ALL_BUILT, share=1
    )
    return [on_major(major, stage) for stage in (slow_clusters, clusters, postgres)]


LONG = {
    "package": [replace(package, after=(*package.after, "fetch 18"))],
    "clusters": [
        regions,
        slow_clusters,
        Stage("minor versions", tests=MINORS, after=(*ALL_BUILT, "fetch minors")),
        Stage("slow on Postgres", tests=SLOW_ON_POSTGRES, after=ALL_BUILT, share=1),
    ],
    "clients": [
        Stage("clients", tests=CLIENTS, after=(*ALL_BUILT, "vip-manager", "drivers"))
    ],
    "backups": [
        nemesis("archiving nemesis", minutes=3, seed=SEED + 1, flags="--archive"),
        Stage("backup faults", tests=BACKUP_FAULTS, after=(*ALL_BUILT, "seaweedfs")),
        on_major(17, Stage("backups", tests=BACKUPS, after=ALL_BUILT)),
    ],
    "moving": [Stage("moving", tests=MOVING, after=(*ALL_BUILT, "rivals"), share=3)],
    "upgrade": [
        upgrade,
        on_major(14, replace(upgrade, after=(*ALL_BUILT, "fetch 17"))),
        on_major(17, replace(upgrade, tests=UPGRADE_OF_SLOTS, without=())),
    ],
    "14": whole_major(14),
    "16": [on_major(16, story)],
    "17": [on_major(17, failover_slots), on_major(17, story)],
    "18": [on_major(18, mischief), on_major(18, failover_slots), *whole_major(18)],
    "crowd": [
        replace(crowd, name="many members", tests=("/CrowdTests/fifty",)),
        replace(
            crowd,
            name="many objects",
            tests=("/CrowdTests/objects",),
            variables={"ON_DISK": "1"},
        ),
    ],
    "versions": [
        Stage(
            "versions",
            tests=VERSIONS,
            after=(*ALL_BUILT, "build release"),
            share=3,
            variables={
                "MATRIARCH_PREVIOUS": str(
                    ROOT / f".build/releases/{RELEASE}/.build/release"
                ),
                "MATRIARCH_OLDEST": str(
                    ROOT / f".build/releases/{OLDEST}/.build/release"
                ),
            },
        )
    ],
    "fuzz": [Stage("fuzz", "scripts/fuzz 30", share=2, minutes=30)],
    "seeds": [
        replace(
            nemesis("fresh nemesis", minutes=10, seed=SEED), variables={"ON_DISK": "1"}
        ),
        nemesis(
            "operated nemesis",
            minutes=10,
            seed=SEED + 2,
            flags="--operator",
            after=(*ALL_BUILT, "fetch minors", "fetch 18"),
        ),
        simulator("fresh simulator seeds", first=SEED, count=500),
        Stage("sweeps", tests=LONG_SWEEPS, after=TESTS_BUILT, share=COMPUTES),
    ],
    "figures": [
        Stage(
            "figures",
            tests=FIGURES,
            after=ALL_BUILT,
            alone=True,
            variables={"MATRIARCH_BENCH": "1", "MATRIARCH_MEASURE": "1"},
        )
    ],
}

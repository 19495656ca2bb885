"""Which test runs in which tier (docs/internals/testing.md).

Patterns are searched in a test's name and tags. A new test joins the tier of its target, unless it declares a tag.
Stages and patterns stand in the order in which they start: the slowest first.
"""

from dataclasses import replace

from declared import tagged
from job import ROOT
from stage import COMPUTES, Split, Stage

# The last release, with which this code must run in one cluster.
RELEASE = "aa09559c"
PREVIOUS = {
    "MATRIARCH_PREVIOUS": str(ROOT / f".build/releases/{RELEASE}/.build/release")
}
OTHER_MAJORS = (14, 16, 17, 18)
# Only `make test-package` runs on these, because their images come from a registry.
OTHER_SYSTEMS = ("ubuntu-24.04", "rocky-9")

SETUP = [
    # An optimised build keeps one core busy; the build of the tests gets what is left.
    Stage(
        "build programs",
        "scripts/build",
        minutes=60,
        note="compiles the programs as they are shipped; 10 to 20 minutes at first",
    ),
    Stage(
        "build tests",
        "scripts/build-tests",
        share=COMPUTES,
        note="compiles the tests and their programs; 5 to 10 minutes at first",
    ),
    Stage(
        "tools",
        "scripts/dependencies clients",
        share=1,
        optional=True,
        note="installs missing Debian packages; a minute at first",
    ),
    Stage(
        "vip-manager",
        "scripts/fetch/vip-manager",
        after=("tools",),
        share=1,
        optional=True,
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
        "scripts/fetch/postgres-minors && scripts/fetch/postgres 14.22",
        after=("tools",),
        share=1,
        optional=True,
    ),
    Stage("QEMU", "scripts/fetch/qemu", after=("tools",), share=1, needs_root=True),
    Stage(
        "build arm64",
        "make --no-print-directory deb-arm64",
        after=("tools",),
        minutes=90,
    ),
    Stage("rpm", "scripts/dependencies rpm", after=("tools",), share=1),
    Stage(
        "Debian upgrades",
        "Tests/PackageTests/upgrades.sh $(Tests/PackageTests/image.sh /var/cache/matriarch-test)",
        after=("Debian image",),
        share=1,
        needs_root=True,
    ),
    Stage("release tools", "scripts/dependencies release", after=("tools",), share=1),
    Stage(
        "container engine",
        "scripts/dependencies containers && scripts/fetch/conda-package docker-compose"
        " && scripts/fetch/base-image debian-12 && scripts/fetch/base-image debian-13",
        after=("tools",),
        share=1,
        needs_root=True,
    ),
    Stage(
        "Swift image",
        "scripts/fetch/base-image swift",
        after=("tools",),
        share=1,
        needs_root=True,
    ),
    *(
        Stage(
            f"{system} image",
            "scripts/dependencies containers"
            f" && Tests/PackageTests/foreign-image.sh /var/cache/matriarch-test {system}",
            after=("tools",),
            share=1,
            needs_root=True,
        )
        for system in OTHER_SYSTEMS
    ),
    Stage("Ansible", "scripts/dependencies ansible", after=("tools",), share=1),
    Stage("newest Ansible", "scripts/fetch/ansible", share=1, needs_root=True),
    Stage(
        "fetch extensions",
        "scripts/fetch/extensions",
        after=("tools",),
        share=1,
        needs_root=True,
    ),
    Stage("seaweedfs", "scripts/fetch/conda-package seaweedfs", share=1, optional=True),
    Stage("drivers", "scripts/fetch/drivers", after=("tools",), share=1, optional=True),
    Stage("driver suites", "scripts/fetch/driver-suites", after=("tools",), share=1),
    Stage(
        "Debian image",
        "Tests/PackageTests/image.sh /var/cache/matriarch-test",
        after=("tools",),
        share=1,
        needs_root=True,
        optional=True,
    ),
    Stage(
        "Debian 13 image",
        "Tests/PackageTests/image.sh /var/cache/matriarch-test 13",
        after=("tools",),
        share=1,
        needs_root=True,
        optional=True,
    ),
    *(
        Stage(
            f"fetch {major}", f"scripts/fetch/postgres {major}", share=1, optional=True
        )
        for major in (*OTHER_MAJORS, 19)
    ),
    Stage(
        "build release",
        f"scripts/build-release {RELEASE}",
        minutes=40,
    ),
]
# Real clusters mostly wait, and can't begin before all is built. So seeds and nemeses do not delay the builds.
TESTS_BUILT = ("build tests", "tools")
ALL_BUILT = (*TESTS_BUILT, "build programs")

CLUSTERS = (
    *(
        f"^ClusterTests.*/{suite}Tests/"
        for suite in ("Loss", "Hang", "Member", "Quorum")
    ),
    "^ClusterTests",
    "^CommandTests",
)
ON_POSTGRES = ("^PostgresTests", "^PlatformTests", "^ProxyTests")
WAITING = (*ON_POSTGRES, "^PeersTests", "^HTTPTests", "^ControlTests")
SIMULATOR = ("^SimulatorTests",)

WITHOUT_CLUSTER = [
    Stage(
        "lint",
        "scripts/lint",
        share=COMPUTES,
        note="checks the format of changed files; half a minute at first",
    ),
    Stage("runner", "/usr/bin/python3 -B Tests/Runner/runs.py", share=1),
    Stage("judge", "/usr/bin/python3 -B Tests/Drivers/judging.py", share=1),
    Stage(
        "targets",
        tests=WAITING,
        note="real sockets, processes and single Postgres servers; 6 minutes, 1 in `make check`",
        without=tagged(
            "figures", "unprivileged", "slowOnPostgres", "migration", "conformance"
        ),
        after=TESTS_BUILT,
        share=1,
    ),
    Stage(
        "unprivileged",
        tests=tagged("unprivileged"),
        after=TESTS_BUILT,
        share=1,
        unprivileged=True,
    ),
    Stage(
        "pure",
        tests=(r"^(?!Package|Cluster|Command)", *tagged("pure")),
        without=WAITING + SIMULATOR + tagged("longSweep"),
        split=Split.TARGET,
        note="scripts, formats and the rules of the tree; 2 minutes",
        after=TESTS_BUILT,
        share=COMPUTES,
    ),
    Stage(
        "simulator",
        tests=SIMULATOR,
        note="scenarios in the simulated world; 2 minutes alone, more beside clusters",
        without=tagged("longSweep"),
        after=TESTS_BUILT,
        share=COMPUTES,
    ),
]

CHECK = [
    replace(
        stage,
        without=(*stage.without, *tagged("sweep"), "^PostgresTests", "^FuzzTests"),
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
        f'"$MATRIARCH_BIN/matriarch-nemesis" --minutes {minutes} --seed {seed} --history {history} {flags}',
        after=after,
        share=3,
        isolated=True,
        needs_root=True,
        minutes=minutes + 10,
        note=f"inflicts faults on a real cluster while clients write; {minutes} min",
    )


def drill(kind: str, minutes: float, seed: int) -> Stage:
    return Stage(
        f"{kind} drill",
        f'"$MATRIARCH_BIN/matriarch-nemesis" {kind} --minutes {minutes} --seed {seed}',
        after=ALL_BUILT,
        isolated=True,
        needs_root=True,
        minutes=int(minutes) + 10,
        note="rounds of generated faults on clusters of their own; a minute each",
    )


def simulator(name: str, first: int, count: int) -> Stage:
    command = (
        f'"$MATRIARCH_BIN/matriarch-simulate" --seeds {first}..{first + count - 1}'
    )
    return Stage(
        name,
        command,
        after=ALL_BUILT,
        share=COMPUTES,
        note=f"{count} random histories; 2 seconds each",
    )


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
    note="real clusters in network namespaces; 10 minutes",
    without=tagged(
        "slow",
        "regions",
        "clients",
        "sessions",
        "driverSuites",
        "sites",
        "versions",
        "failoverSlots",
        "eachMisconfiguration",
        "minorVersions",
        "manyMembers",
        "manyObjects",
        "backupFaults",
        "migration",
        "upgrade",
        "extensions",
    ),
    after=ALL_BUILT,
)
story = Stage(
    "story",
    tests=tagged("story"),
    note="a short life of a cluster; 1 minute",
    after=ALL_BUILT,
)
slow_clusters = Stage(
    "slow clusters",
    tests=tagged("slow"),
    without=tagged("clients", "regions", "minorVersions"),
    after=ALL_BUILT,
)
failover_slots = Stage("failover slots", tests=tagged("failoverSlots"), after=ALL_BUILT)
misconfiguration = Stage(
    "misconfiguration", tests=tagged("eachMisconfiguration"), after=ALL_BUILT
)
# The other versions run all of PostgresTests.
version_names = Stage(
    "version names",
    tests=("^PostgresTests.(CatalogName|MatchedText|ChangedBehavior|Collation)Tests",),
    after=ALL_BUILT,
    share=1,
)
conformance = Stage(
    "conformance", tests=tagged("conformance"), after=ALL_BUILT, minutes=40
)
crowd = Stage("crowd", after=ALL_BUILT, alone=True, minutes=30)
# Six nodes need twice the share of three.
regions = Stage(
    "regions", tests=tagged("regions"), split=Split.TEST, after=ALL_BUILT, share=4
)
upgrade = Stage(
    "upgrade",
    tests=tagged("upgrade"),
    without=tagged("slotUpgrade"),
    after=(*ALL_BUILT, "fetch 18"),
)
INSTALLED_SHORTAGES = "^PackageTests.InstalledScarcityTests"
package = Stage(
    "package",
    tests=("^PackageTests",),
    without=(
        *tagged("watchdog", "debianUpgrade", "ansible"),
        *tagged("containers", "imageFromSource", "release"),
        INSTALLED_SHORTAGES,
    ),
    after=(*ALL_BUILT, "Debian image"),
    share=3,
)
installed_shortages = replace(
    package,
    name="shortages",
    tests=(INSTALLED_SHORTAGES,),
    without=(),
    after=(*package.after, "container engine"),
    minutes=40,
)
ansible = replace(
    package,
    name="ansible",
    tests=tagged("ansible"),
    without=(),
    after=(*package.after, "Ansible"),
    minutes=45,
)


def release_installation(system: str) -> Stage:
    """The test that installs a release's packages on one system."""
    image, variable = {
        "debian-12": ("Debian image", {}),
        "debian-13": ("Debian 13 image", {"DEBIAN_RELEASE": "13"}),
    }.get(system, (f"{system} image", {"OTHER_SYSTEM": system}))
    return Stage(
        f"release on {system}",
        tests=tagged("releaseInstallation"),
        after=(*ALL_BUILT, image, "release tools", "build release"),
        share=4,
        variables=PREVIOUS | variable,
        minutes=30,
    )


TEST = [
    # The same strikes each time, so that a red run can be repeated.
    nemesis("nemesis", minutes=1, seed=1),
    # One round each.
    drill("copies", minutes=0.01, seed=35),
    drill("files", minutes=0.01, seed=0),
    drill("layouts", minutes=0.01, seed=14),
    replace(
        package,
        name="install",
        tests=tagged("installation"),
        note="installs the package under systemd in a container; 3 minutes",
    ),
    Stage(
        "plain",
        tests=tagged("plain"),
        note="a major upgrade, a move from Patroni, and sessions that move; 1 minute",
        after=(*ALL_BUILT, "fetch 18", "rivals"),
        share=3,
    ),
    clusters,
    on_major(18, story),
    *WITHOUT_CLUSTER,
    simulator("simulator seeds", first=1, count=40),
]


def single_servers(major: int) -> Stage:
    without = tagged("figures", "conformance")
    if major < 15:
        without += tagged("from15")
    if major == 19:
        # The unpacked build has another glibc than the agent, which rightly names that.
        without += ("/onlyAnotherCollationVersion",)
    return on_major(
        major,
        Stage("Postgres", tests=ON_POSTGRES, without=without, after=ALL_BUILT, share=1),
    )


def whole_major(major: int) -> list[Stage]:
    return [
        on_major(major, slow_clusters),
        on_major(major, clusters),
        single_servers(major),
    ]


def operated_nemesis(minutes: int, seed: int) -> Stage:
    return nemesis(
        "operated nemesis",
        minutes,
        seed + 2,
        "--operator",
        after=(*ALL_BUILT, "fetch minors", "fetch 18"),
    )


def parts(seed: int) -> dict[str, list[Stage]]:
    """What `PART` names. `make test-release` runs all but the figures, which are `make bench`'s."""
    return {
        "package": [replace(package, after=(*package.after, "fetch 18", "rpm"))],
        "shortages": [installed_shortages],
        "ansible": [ansible],
        "containers": [
            Stage(
                "containers",
                tests=tagged("containers"),
                after=(*ALL_BUILT, "container engine", "build release"),
                share=3,
                variables=PREVIOUS,
                minutes=30,
            ),
            Stage(
                "image from source",
                tests=tagged("imageFromSource"),
                after=(*ALL_BUILT, "container engine", "Swift image"),
                alone=True,
                variables={"ON_DISK": "1"},
                minutes=70,
            ),
        ],
        "release": [
            Stage(
                "release files",
                tests=tagged("release"),
                without=tagged("releaseInstallation"),
                after=(*ALL_BUILT, "release tools"),
            ),
            Stage(
                "workflow",
                '"$(scripts/fetch/conda-package actionlint)/bin/actionlint"',
                share=1,
            ),
            release_installation("debian-12"),
            release_installation("debian-13"),
        ],
        "debian13": [
            replace(
                package,
                name="package on 13",
                tests=("^PackageTests.(Installation|Administration|SystemdIncident)",),
                # conda-forge's 18.6 refuses the column option pg_attver of Debian's 17.12.
                # The major upgrade on 13 is that of the stage "from 12 to 13".
                without=("/majorUpgrade",),
                after=(*ALL_BUILT, "Debian 13 image", "rpm"),
                variables={"DEBIAN_RELEASE": "13"},
            ),
            replace(
                ansible,
                name="ansible on 13",
                after=(*ALL_BUILT, "Debian 13 image", "Ansible", "newest Ansible"),
                variables={
                    "DEBIAN_RELEASE": "13",
                    "ANSIBLE_BIN": "/var/cache/matriarch-test/ansible/bin",
                },
            ),
            replace(
                package,
                name="from 12 to 13",
                tests=tagged("debianUpgrade"),
                without=(),
                after=(*package.after, "Debian upgrades"),
                minutes=30,
            ),
        ],
        # An emulated machine has no processor time to spare.
        "watchdog": [
            Stage(
                "watchdog",
                tests=tagged("watchdog"),
                after=(*ALL_BUILT, "QEMU"),
                alone=True,
            )
        ],
        "arm64": [
            Stage(
                f"arm64 on Debian {release}",
                "Tests/Arm64/story .build/arm64/package/*.deb",
                after=("build programs", "build arm64"),
                alone=True,
                variables={"DEBIAN_RELEASE": release},
            )
            for release in ("12", "13")
        ],
        "clusters": [
            regions,
            slow_clusters,
            Stage(
                "minor versions",
                tests=tagged("minorVersions"),
                after=(*ALL_BUILT, "fetch minors", "fetch 14", "fetch 18"),
            ),
            Stage(
                "slow on Postgres",
                tests=tagged("slowOnPostgres"),
                after=(*ALL_BUILT, "fetch 18"),
                share=1,
            ),
        ],
        "clients": [
            Stage(
                "clients",
                tests=tagged("clients"),
                after=(*ALL_BUILT, "vip-manager", "drivers"),
            )
        ],
        "sessions": [
            Stage(
                "sessions",
                tests=tagged("sessions"),
                after=(*ALL_BUILT, "drivers", "fetch 18"),
            ),
            nemesis(
                "keeping nemesis", minutes=3, seed=seed + 3, flags="--keep-sessions"
            ),
            *(
                on_major(
                    major, Stage("state", tests=("SessionState",), after=ALL_BUILT)
                )
                for major in (14, 18)
            ),
        ],
        "suites": [
            Stage(
                "suites",
                tests=tagged("driverSuites"),
                after=(*ALL_BUILT, "driver suites"),
                alone=True,
                minutes=60,
            )
        ],
        "sites": [
            Stage(
                "sites",
                tests=tagged("sites"),
                without=tagged("failoverSlots"),
                after=(*ALL_BUILT, "rivals", "seaweedfs", "fetch 18"),
                share=3,
            ),
            *(
                on_major(
                    major,
                    Stage(
                        "standby cluster",
                        tests=("/secondSite", "/slotAtTheSource"),
                        after=ALL_BUILT,
                    ),
                )
                for major in (14, 18)
            ),
        ],
        "backups": [
            nemesis("archiving nemesis", minutes=3, seed=seed + 1, flags="--archive"),
            Stage(
                "backup faults",
                tests=tagged("backupFaults"),
                after=(*ALL_BUILT, "seaweedfs"),
            ),
            on_major(17, Stage("backups", tests=tagged("backups"), after=ALL_BUILT)),
        ],
        "moving": [
            Stage(
                "moving",
                tests=tagged("migration"),
                after=(*ALL_BUILT, "rivals"),
                share=3,
            )
        ],
        "upgrade": [
            upgrade,
            on_major(14, replace(upgrade, after=(*ALL_BUILT, "fetch 17"))),
            on_major(17, replace(upgrade, tests=tagged("slotUpgrade"), without=())),
        ],
        "extensions": [
            Stage(
                "extensions",
                tests=tagged("extensions"),
                after=(*ALL_BUILT, "fetch extensions"),
                minutes=30,
            )
        ],
        "14": whole_major(14),
        "16": [on_major(16, story), on_major(16, version_names)],
        "17": [
            on_major(17, failover_slots),
            on_major(17, story),
            on_major(17, version_names),
        ],
        "18": [
            on_major(18, misconfiguration),
            on_major(18, failover_slots),
            *whole_major(18),
        ],
        "19": [
            on_major(19, misconfiguration),
            on_major(19, failover_slots),
            on_major(19, Stage("state", tests=("SessionState",), after=ALL_BUILT)),
            replace(
                upgrade,
                name="upgrade to 19",
                after=(*ALL_BUILT, "fetch 19"),
                variables={"UPGRADE_TO": "19"},
            ),
            # Cancels are sent by the libpq of 18.
            *(replace(s, after=(*s.after, "fetch 18")) for s in whole_major(19)),
        ],
        "crowd": [
            replace(crowd, name="many members", tests=tagged("manyMembers")),
            replace(
                crowd,
                name="many objects",
                tests=tagged("manyObjects"),
                variables={"ON_DISK": "1"},
            ),
        ],
        "versions": [
            Stage(
                "versions",
                tests=tagged("versions"),
                after=(*ALL_BUILT, "build release"),
                share=3,
                variables=PREVIOUS,
            )
        ],
        "proof": [
            drill("copies", minutes=40, seed=seed),
            drill("files", minutes=40, seed=seed),
            drill("layouts", minutes=12, seed=seed),
            *(on_major(major, conformance) for major in (14, 18)),
        ],
        "fuzz": [Stage("fuzz", "scripts/fuzz 30", share=2, minutes=30)],
        "seeds": [
            replace(
                nemesis("fresh nemesis", minutes=10, seed=seed),
                variables={"ON_DISK": "1"},
            ),
            operated_nemesis(10, seed),
            nemesis("alarmed nemesis", minutes=25, seed=seed + 4, flags="--alarms"),
            simulator("fresh simulator seeds", first=seed, count=500),
            Stage(
                "sweeps", tests=tagged("longSweep"), after=TESTS_BUILT, share=COMPUTES
            ),
        ],
        "figures": [
            Stage(
                "figures",
                tests=tagged("figures"),
                after=ALL_BUILT,
                alone=True,
                variables={"MATRIARCH_BENCH": "1", "MATRIARCH_MEASURE": "1"},
            )
        ],
    }


# The tests of all other parts must be in `make test` or in the gate.
BEYOND_THE_GATE = (
    "crowd",
    "watchdog",
    "debian13",
    "ansible",
    "containers",
    "release",
    "extensions",
    "suites",
    "seeds",
    "figures",
    "arm64",
)


def drawn(stage: Stage, *majors: int) -> Stage:
    fetches = tuple(f"fetch {major}" for major in majors if major)
    return replace(stage, majors=majors, after=stage.after + fetches)


def gate(seed: int) -> list[Stage]:
    """`make test-long`: once each, the tests that `make test` lacks."""
    stages = {stage.name: stage for part in parts(seed).values() for stage in part}
    # These need Debian's packages for its own version, or upgrade to the newest.
    on_default = (
        "package",
        "shortages",
        "versions",
        "sites",
        "moving",
        "minor versions",
        "clients",
        "backup faults",
    )
    once = [
        operated_nemesis(5, seed),
        nemesis("alarmed nemesis", minutes=5, seed=seed + 4, flags="--alarms"),
        drill("copies", minutes=5, seed=seed),
        drill("files", minutes=5, seed=seed),
        drill("layouts", minutes=5, seed=seed),
        drawn(conformance, 14, 18),
        drawn(regions, 0, *OTHER_MAJORS),
        *(stages[name] for name in on_default),
        replace(stages["sessions"], without=tagged("clients")),
        drawn(replace(upgrade, after=(*upgrade.after, "fetch 17")), 0, 14),
        stages["upgrade on 17"],
        drawn(slow_clusters, 0, *OTHER_MAJORS),
        drawn(failover_slots, 17, 18),
        on_major(18, misconfiguration),
    ]
    return [
        *(replace(stage, without=stage.without + tagged("plain")) for stage in once),
        *(on_major(major, story) for major in (14, 18)),
        *(
            replace(single_servers(major), tests=("^PostgresTests",))
            for major in (14, 18)
        ),
        simulator("fresh simulator seeds", first=seed, count=100),
    ]

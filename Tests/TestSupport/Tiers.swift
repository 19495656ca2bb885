public import Testing

/// A test runs in the tier of its target, unless a tag of its own or of its suite moves it
/// (scripts/tiers/plan.py). `PART` names a part of the long tiers.
extension Tag {
    /// `PART=clusters`, and on the oldest and the newest PostgreSQL.
    @Tag public static var slow: Self
    /// `PART=clusters`.
    @Tag public static var regions: Self
    /// `PART=clusters`, with Debian's minor versions.
    @Tag public static var minorVersions: Self
    /// `PART=clusters`, without a cluster.
    @Tag public static var slowOnPostgres: Self
    /// `PART=clients`.
    @Tag public static var clients: Self
    /// `PART=suites`.
    @Tag public static var driverSuites: Self
    /// `PART=sessions`.
    @Tag public static var sessions: Self
    /// `PART=sites`.
    @Tag public static var sites: Self
    /// `PART=backups`.
    @Tag public static var backupFaults: Self
    /// `PART=moving`.
    @Tag public static var migration: Self
    /// `PART=upgrade`.
    @Tag public static var upgrade: Self
    /// `PART=upgrade`, from PostgreSQL 17.
    @Tag public static var slotUpgrade: Self
    /// `PART=17` and `PART=18`.
    @Tag public static var failoverSlots: Self
    /// `PART=18`.
    @Tag public static var eachMisconfiguration: Self
    /// `PART=crowd`.
    @Tag public static var manyMembers: Self
    /// `PART=crowd`, on disk.
    @Tag public static var manyObjects: Self
    /// `PART=extensions`.
    @Tag public static var extensions: Self
    /// `PART=ansible`.
    @Tag public static var ansible: Self
    /// `PART=containers`.
    @Tag public static var containers: Self
    /// `PART=containers`, with a whole build in a container.
    @Tag public static var imageFromSource: Self
    /// `PART=release`.
    @Tag public static var release: Self
    /// Also on Debian 13, and in `make test-package`.
    @Tag public static var releaseInstallation: Self
    /// `PART=debian13`.
    @Tag public static var debianUpgrade: Self
    /// `PART=watchdog`, in QEMU.
    @Tag public static var watchdog: Self
    /// `PART=versions`.
    @Tag public static var versions: Self
    /// `PART=proof`, on PostgreSQL 14 and 18.
    @Tag public static var conformance: Self
    /// `PART=seeds`.
    @Tag public static var longSweep: Self
    /// `PART=figures`.
    @Tag public static var figures: Self
    /// Also in `make test`, whatever other tag it has.
    @Tag public static var plain: Self
    /// Also in `PART=backups`, on PostgreSQL 17.
    @Tag public static var backups: Self
    /// Also on other versions of PostgreSQL.
    @Tag public static var story: Self
    /// The tests of the package that `make test` runs.
    @Tag public static var installation: Self
    /// Not in `make check`.
    @Tag public static var sweep: Self
    /// Not on PostgreSQL 14.
    @Tag public static var from15: Self
    /// Runs as another user than root.
    @Tag public static var unprivileged: Self
    /// Needs neither a package nor a cluster.
    @Tag public static var pure: Self
}

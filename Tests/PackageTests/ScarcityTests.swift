import TestSupport
import Testing

@testable import Lab

/// A shell command that makes a machine or a container run out of a resource, and one that ends that.
struct ShellShortage {
    let resource: Scarcity
    let begin: String
    let end: String

    private static let postmaster = "$(pgrep -o -x postgres)"

    /// Lowers a soft limit of the process `pid`. The value may use the variable `p`, which is that process.
    private static func limit(_ resource: Scarcity, _ name: String, of pid: String, to value: String) -> Self
    {
        let prlimit =
            "p=\(pid); setpriv --reuid=postgres --regid=postgres --clear-groups prlimit --pid $p --\(name)"
        return Self(
            resource: resource, begin: "\(prlimit) --noheadings -o SOFT > /run/limit; \(prlimit)=\(value):",
            end: "\(prlimit)=$(tr -d ' ' < /run/limit):")
    }

    /// The shortages that need neither systemd nor another member.
    static let local = [
        limit(.processes, "nproc", of: postmaster, to: "1"),
        limit(.memory, "as", of: postmaster, to: "$(( ($(ps -o vsz= -p $p) + 64) * 1024 ))"),
        limit(.descriptors, "nofile", of: postmaster, to: "3"),
        Self(
            resource: .sharedMemory,
            begin: "mount -o remount,size=32m /dev/shm; ! cat /dev/zero > /dev/shm/filler",
            end: "rm /dev/shm/filler"),
    ]

    /// A command that succeeds while the member `name` has the alarm about this shortage.
    func isNamed(on name: String) -> String {
        let key = [("kind", resource.alarm.kind), ("member", name), ("part", resource.alarm.part)]
        let filters = key.map { #"grep -F '"\#($0.0)":"\#($0.1)"'"# }.joined(separator: " | ")
        return #"matriarch events --json | \#(filters) | tail -1 | grep -qF '"level":"alarm"'"#
    }
}

@Suite(
    "Shortages on machines with systemd", .serialized, .requiresRoot, .requiresMachines,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct SystemdScarcityTests {
    private static let flood =
        "do $$ begin for i in 1..4000 loop raise log '%', repeat('x', 8000); end loop; end $$"
    private static let sysctl = "mount -t proc proc /mnt; echo $0 > /mnt/sys/net/ipv4/ip_local_reserved_ports"

    private static let shortages =
        ShellShortage.local + [
            ShellShortage(
                resource: .ports,
                begin: "unshare -m sh -c '\(sysctl)' 1024-65535",
                end: "unshare -m sh -c '\(sysctl)' ''"),
            ShellShortage(
                resource: .agentMemory,
                begin: "for i in 1 2 3; do pkill -KILL -x matriarchd; sleep 2; done", end: "true"),
            ShellShortage(
                resource: .log,
                begin: """
                    cat > /run/flood.sql <<'END'
                    \(flood)
                    END
                    pkill -STOP -x systemd-journal
                    ! timeout 3 setpriv --reuid=postgres psql -X -h /run/matriarch -p 5433 < /run/flood.sql
                    """, end: "pkill -CONT -x systemd-journal"),
        ]

    @Test("Each shortage is named under the packaged units, and moves the primary only if that helps")
    func shortages() throws {
        try SystemdCluster.with(3) { cluster in
            try cluster.install()
            for shortage in Self.shortages {
                for isPrimary in [false, true] {
                    cluster.machines[0].waitFor("matriarch status --check")
                    let primary = try cluster.primary()
                    let victim = isPrimary ? primary : try cluster.standby()
                    let observer = try #require(cluster.machines.first { $0 !== victim })
                    try victim.type(shortage.begin)
                    if shortage.resource == .ports {
                        // The client runs on another machine, because it needs a local port too.
                        try observer.type("! pg_isready -h \(victim.address) -t 2")
                    }
                    observer.waitFor(shortage.isNamed(on: victim.name))
                    if isPrimary, shortage.resource.needsFailover {
                        cluster.waitForSuccessor(of: victim)
                    } else {
                        // This is longer than `hang_timeout`, so a wrong failover would have happened.
                        pause(.seconds(12))
                        #expect(try cluster.primary() === primary, "\(shortage.resource)")
                    }
                    try victim.type(shortage.end)
                    try cluster.waitUntilWhole()
                }
            }
        }
    }
}

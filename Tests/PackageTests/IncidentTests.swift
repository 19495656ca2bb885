import FoundationEssentials
import Glibc
import Platform
import TestSupport
import Testing

@testable import Lab
@testable import Nemesis

/// The manual's hooks under the packaged units, and the judge of alarms on machines with systemd. A fourth
/// machine is the mail server, the name server and the client.
@Suite(
    "Incidents on machines with systemd", .serialized, .requiresRoot, .requiresMachines,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct SystemdIncidentTests {
    private static let examples = "/usr/share/doc/matriarch/examples/hooks"

    /// Three members that mail their alarms to the fourth machine, as the manual says.
    private struct Site {
        let cluster: SystemdCluster
        var members: [SystemdMachine] { Array(cluster.machines.prefix(3)) }
        var office: SystemdMachine { cluster.machines[3] }

        init(_ cluster: SystemdCluster) throws {
            self.cluster = cluster
            try office.type(
                """
                useradd -m oncall
                DEBIAN_FRONTEND=noninteractive apt-get install --no-install-recommends exim4-daemon-light \\
                    postgresql-client-\(SystemdCluster.postgres)
                sed -i -e "s/^dc_local_interfaces=.*/dc_local_interfaces='0.0.0.0'/" \\
                    -e "s/^dc_other_hostnames=.*/dc_other_hostnames='example.com'/" \\
                    -e "s/^dc_minimaldns=.*/dc_minimaldns='true'/" /etc/exim4/update-exim4.conf.conf
                systemctl restart exim4
                """, within: .seconds(300))
            let package = try cluster.package()
            for machine in members {
                try machine.take(package)
                try machine.type("apt install ./matriarch_*.deb", within: .seconds(300))
            }
            try cluster.start(members)
            try cluster.waitUntilWhole()
            for machine in members {
                let steps = try Manual.blocks("hooks", "Send alarms by mail")[0]
                try machine.type(steps.replacing("mail.example.com", with: office.address))
            }
        }

        /// The calls of the hook that have arrived as mail, oldest first.
        var mail: [Pager.Call] {
            let box = (try? office.attempt("cat /var/mail/oncall").output) ?? ""
            let letter = #/(?s)\nSubject: [^:]+: (alarm|resolved) (\S+)\n.*?\n\n(.*?)\n\nSent by/#
            return box.matches(of: letter).map { match in
                let (_, verb, id, text) = match.output
                let key: [String] = id.split(separator: "/").map { String($0) } + [""]
                return Pager.Call(
                    isAlarm: verb == "alarm", kind: key[0], member: key[1], id: String(id),
                    text: String(text.filter { !$0.isNewline }))
            }
        }

        func awaitMail(_ what: String, sourceLocation: SourceLocation = #_sourceLocation) {
            waitUntil(
                "the mail \(what) has arrived", within: .seconds(120), every: .seconds(1),
                sourceLocation: sourceLocation
            ) {
                mail.contains { $0.description.hasPrefix(what) }
            }
        }

        /// Starts one client for each member, which writes ten times a second and notes the time of each
        /// commit.
        func startClients() throws {
            try members[0].type(
                """
                matriarch connect -- -c "create role app login password 'app'" \\
                    -c 'create table t ()' -c 'grant all on t to app'
                """)
            for machine in members {
                try office.type(
                    """
                    cat > /root/client-\(machine.name) <<'END'
                    export PGUSER=app PGPASSWORD=app PGDATABASE=postgres PGCONNECT_TIMEOUT=2
                    while sleep 0.1; do
                        psql 'host=\(machine.address) tcp_user_timeout=2000' \\
                            -qc 'insert into t default values' 2> /dev/null && date +%s%3N >> /root/commits
                    done
                    END
                    systemd-run sh /root/client-\(machine.name)
                    """)
            }
            office.waitFor("test -s /root/commits")
        }

        /// Inflicts a fault, waits until its alarms have ended, and returns the judge's complaints.
        func judge(_ fault: String, victims: [SystemdMachine], _ inflict: () throws -> Void) throws
            -> [String]
        {
            members[0].waitFor("matriarch status --check")
            let (known, start) = (mail.count, WallClock.iso8601())
            try office.type(": > /root/commits")
            office.waitFor("test -s /root/commits")
            try inflict()
            try cluster.waitUntilWhole()
            var calls: [Pager.Call] { Array(mail.dropFirst(known)) }
            waitUntil("all alarms have ended", within: .seconds(120), every: .seconds(1)) {
                AlarmJudge.unpaired(calls).isEmpty
                    && (try? office.attempt("test $(($(date +%s%3N) - $(tail -1 /root/commits))) -lt 1000")
                        .status) == 0
            }
            let commits = try office.type("sort -n /root/commits").split(separator: "\n").compactMap {
                Int($0)
            }
            let seen = Duration.milliseconds(zip(commits, commits.dropFirst()).map { $1 - $0 }.max() ?? 0)
            let events = try TruthJudge.Event.all(in: try members[0].type("matriarch events --json")).filter {
                $0.time > start
            }
            let judge = TruthJudge(fault: fault, victims: victims.map(\.name))
            let texts = calls.map(\.text) + events.map(\.text) + events.compactMap { $0.downtime?.reason }
            let recorded = events.compactMap(\.downtime).map {
                ("\($0)", (length: Duration.milliseconds($0.milliseconds), isLowerBound: $0.atLeast))
            }
            let stated = calls.compactMap { call in TruthJudge.downtime(in: call.text).map { (call.text, $0) }
            }
            print("\(fault): clients saw \(seen); \(recorded.map(\.0)); \(calls.map { "\($0): \($0.text)" })")
            return try judge.complaints(about: calls) + judge.complaints(aboutTexts: texts)
                + (recorded.isEmpty ? ["no event records the downtime"] : [])
                + (recorded + stated).compactMap {
                    TruthJudge.complaint(about: $0, stating: $1, seen: seen...seen, hasWitness: true)
                }
        }
    }

    @Test("The mails about a lost majority, frozen machines and a lost primary tell the truth")
    func judge() throws {
        try SystemdCluster.with(4) { cluster in
            let site = try Site(cluster)
            try site.startClients()
            var primary = try cluster.primary()
            let standbys = site.members.filter { $0 !== primary }
            let lostMajority = try site.judge("lose-standbys", victims: standbys) {
                for machine in standbys { try machine.setFrozen(true) }
                for machine in standbys { try machine.pullPlug() }
                site.awaitMail("alarm no-quorum/\(primary.name)")
                primary.waitFor("matriarch events | grep -q 'killing Postgres'")
                for machine in standbys { try machine.boot() }
            }
            #expect(lostMajority == [])
            let reported = site.mail.count { ["downtime", "failover"].contains($0.kind) }
            let frozen = try site.judge("freeze-all", victims: site.members) {
                for machine in site.members { try machine.setFrozen(true) }
                pause(.seconds(14))
                for machine in site.members { try machine.setFrozen(false) }
                waitUntil("a mail reports the freeze", within: .seconds(120), every: .seconds(1)) {
                    site.mail.count { ["downtime", "failover"].contains($0.kind) } > reported
                }
            }
            #expect(frozen == [])
            primary = try cluster.primary()
            let lostPrimary = try site.judge("power", victims: [primary]) {
                try primary.pullPlug()
                site.awaitMail("alarm member-lost/\(primary.name)")
                try primary.boot()
            }
            #expect(lostPrimary == [])
        }
    }

    @Test("Each example hook works under the packaged unit, and a typo in matriarch.conf is noticed")
    func hooks() throws {
        try SystemdCluster.with(4) { cluster in
            let site = try Site(cluster)
            try site.members[0].type(try Manual.blocks("hooks", "Test the hook")[0])
            for machine in site.members { site.awaitMail("alarm test/\(machine.name)") }

            let standby = try cluster.standby()
            try standby.type("echo 'hook_timout = 10s' >> /etc/matriarch/matriarch.conf")
            #expect(try standby.attempt("systemctl reload matriarchd").status != 0)
            #expect(try standby.attempt("systemctl restart matriarchd").status != 0)
            site.awaitMail("alarm member-stopped/\(standby.name)")
            #expect(site.mail.last { $0.kind == "member-stopped" }?.text.contains("hook_timout") == true)
            try standby.type(
                "sed -i /hook_timout/d /etc/matriarch/matriarch.conf; systemctl start matriarchd")
            site.awaitMail("resolved member-stopped/\(standby.name)")
            try cluster.waitUntilWhole()

            try expectName(site)
            try expectAddress(site)
        }
    }

    private func expectName(_ site: Site) throws {
        let key = try site.office.type(
            """
            export DEBIAN_FRONTEND=noninteractive
            apt-get install --no-install-recommends bind9 bind9-dnsutils > /dev/null
            tsig-keygen herd > /etc/bind/herd.key
            printf '$TTL 5\\n@ SOA ns root 1 60 60 60 60\\n@ NS ns\\nns A \(site.office.address)\\n' \\
                > /var/lib/bind/zone
            chown bind /var/lib/bind/zone
            echo 'options { directory "/var/cache/bind"; recursion no; dnssec-validation no; };' \\
                > /etc/bind/named.conf.options
            echo 'include "/etc/bind/herd.key"; zone "db.example.com" {
                type primary; file "/var/lib/bind/zone"; allow-update { key herd; }; };' \\
                > /etc/bind/named.conf.local
            systemctl restart named
            cat /etc/bind/herd.key
            """, within: .seconds(300))
        let primary = try site.cluster.primary()
        try primary.type(
            """
            apt-get install --no-install-recommends bind9-dnsutils
            install -o postgres -m 600 /dev/stdin /etc/matriarch/dns.key <<'END'
            \(key)END
            echo SERVER=\(site.office.address) > /etc/matriarch/dns.conf
            install \(Self.examples)/dns /etc/matriarch/dns
            echo "hook_command = '/etc/matriarch/dns'" >> /etc/matriarch/matriarch.conf
            systemctl reload matriarchd
            """, within: .seconds(300))
        site.office.waitFor("dig +short @127.0.0.1 primary.db.example.com | grep -qxF \(primary.address)")
    }

    /// The drop-in is taken from the comment of the installed example.
    private func expectAddress(_ site: Site) throws {
        let (primary, standby) = (try site.cluster.primary(), try site.cluster.standby())
        try standby.type(
            """
            apt-get install --no-install-recommends iputils-arping
            mkdir -p /etc/systemd/system/matriarchd.service.d
            sed -n 's/^#     //p' \(Self.examples)/address \\
                > /etc/systemd/system/matriarchd.service.d/address.conf
            printf 'ADDRESS=10.77.0.100/24\\nDEVICE=herd0\\n' > /etc/matriarch/address.conf
            install \(Self.examples)/address /etc/matriarch/address
            echo "hook_command = '/etc/matriarch/address'" >> /etc/matriarch/matriarch.conf
            systemctl daemon-reload
            systemctl restart matriarchd
            """, within: .seconds(300))
        primary.waitFor("matriarch switchover --to \(standby.name)")
        site.office.waitFor("pg_isready -h 10.77.0.100")
        let call = "journalctl -u matriarchd -o cat | grep 'the hook.*role primary'"
        standby.waitFor(call)
        let logged = try standby.type(call)
        #expect(logged.contains("was called") && !logged.contains("said="), "\(logged)")
        primary.waitFor("matriarch switchover --to \(primary.name)")
        standby.waitFor("! ip address | grep -qF 10.77.0.100")
    }
}

import FoundationEssentials
import TestSupport
import Testing

@testable import Lab

@Suite(
    "From Debian 12 to 13", .tags(.debianUpgrade), .requiresRoot, .requiresMachines,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct DebianUpgradeTests {
    private struct Found: Decodable { let subject: String, text: String, remedy: String? }

    @Test("Machine by machine; doctor names the indexes, its commands mend them, and 17 follows")
    func upgrade() throws {
        let script = SourceTree.directory(of: #filePath) + "/upgrades.sh"
        let packages = try Tool.run(
            [script, try #require(SystemdCluster.image).get()], within: .seconds(600)
        )
        .filter { !$0.isNewline }
        try SystemdCluster.with(3) { cluster in
            try cluster.install()
            for machine in cluster.machines {
                try machine.type("echo 'en_US.UTF-8 UTF-8' > /etc/locale.gen; locale-gen")
            }
            let first = try cluster.primary()
            try first.type("matriarch restart --rolling")
            try first.type(
                """
                matriarch connect -- -c "create database shop template template0 locale 'en_US.UTF-8'"
                for database in shop postgres; do
                    matriarch connect -- -d $database \\
                        -c 'create table names (id int primary key, name text unique)' \\
                        -c "insert into names values (1, 'ann')"
                done
                """)
            #expect(try collationFindings(cluster).isEmpty)
            let last = try cluster.primary()
            for machine in cluster.machines.filter({ $0 !== last }) + [last] {
                try upgrade(machine, with: packages)
                try cluster.waitUntilWhole()
            }
            let findings = try collationFindings(cluster)
            #expect(!findings.contains { $0.text.contains("database postgres") })
            let alarm = try #require(
                findings.first { $0.text.contains("since these indexes were built") }, "\(findings)")
            #expect(alarm.text.contains("in the database shop: public.names_name_key"))
            for finding in [alarm, try #require(findings.first { $0.text.contains("was made with") })] {
                let command = try #require(finding.remedy?.split(separator: ": ").last)
                try first.type("matriarch connect -- -d shop -c '\(command)'")
            }
            waitUntil("doctor is content", every: .seconds(1)) {
                (try? collationFindings(cluster)).map(\.isEmpty) == true
            }
            try upgradePostgres(cluster)
            #expect(try first.type("matriarch connect -- -d shop -Atc 'select name from names'") == "ann\n")
        }
    }

    private func upgrade(_ machine: SystemdMachine, with packages: String) throws {
        try machine.take(directory: packages)
        try machine.type(
            """
            systemctl stop matriarchd
            cp \(packages)/sources.list /etc/apt/
            export DEBIAN_FRONTEND=noninteractive
            apt() { apt-get -o Dir::State::Lists=\(packages)/lists -o Dir::Cache=\(packages) "$@"; }
            apt --no-install-recommends full-upgrade
            apt --no-install-recommends install postgresql-17
            apt autoremove
            rm -r \(packages)
            grep -q ^13 /etc/debian_version
            """, within: .seconds(600))
        try machine.pullPlug()
        try machine.boot()
    }

    private func upgradePostgres(_ cluster: SystemdCluster) throws {
        let machine = cluster.machines[0]
        for block in try Manual.blocks("backup", "Set backups up") { try machine.type(block) }
        machine.waitFor("matriarch backup list | grep -q full")
        for block in try Manual.blocks("upgrade", "PostgreSQL, a major version") {
            let typed = block.replacing("--to 18", with: "--to 17")
            try machine.typeAndConfirm(typed, within: .seconds(400))
        }
        try cluster.waitUntilWhole()
        #expect(try machine.type("su - postgres -c \"psql -Atc 'show server_version'\"").hasPrefix("17."))
    }

    private func collationFindings(_ cluster: SystemdCluster) throws -> [Found] {
        let told = try cluster.machines[0].attempt("matriarch doctor --json").output
        return try JSONDecoder().decode([Found].self, from: Data(told.utf8)).filter {
            $0.text.contains("collation")
        }
    }
}

import Testing

@testable import Importing

@Suite struct PatroniTests {
    private static let live = "/srv/pg/15/shop/patroni.dynamic.json"

    private func imported(_ text: String) throws -> ConfigurationImportResult {
        try Disk(["/p": text]).patroni()
    }

    @Test func everyKeyBecomesASettingOrIsNamed() throws {
        let result = try Disk(["/p": try Disk.sample("patroni.yml")]).patroni(secret: "/etc/secret")
        #expect(
            result.values == [
                "cluster_name": "shop", "node_name": "db1", "node_address": "10.0.0.1",
                "listen_address": "10.0.0.1", "data_directory": "/srv/pg/15/shop", "proxy_port": "5432",
                "postgres_bin_directory": "/usr/lib/postgresql/15/bin", "http_port": "8008",
                "operator_role": "dba", "tags": "clonefrom, cluster=shop, priority=3, replicatefrom=db2",
                "cluster_secret_file": "/etc/secret", "peers": "10.0.0.2, 10.0.0.3",
                "synchronous_mode": "quorum", "maximum_lag_on_failover": "32MB",
            ])
        #expect(result.keys(.unknown) == ["postgresql.colour"])
        #expect(result.keys(.timer) == ["bootstrap.dcs.ttl = 30", "bootstrap.dcs.loop_wait = 10"])
        #expect(result.keys(.attention) == ["tags.api_token", "bootstrap.dcs.synchronous_node_count = 2"])
        #expect(result.keys(.adopted).contains("postgresql.pg_hba"))
        #expect(Set(result.keys(.noCounterpart)).isSuperset(of: ["watchdog", "postgresql.wal_g", "log"]))
        #expect(result.warns("live settings were NOT read") && result.warns("WEAKER"))
        #expect(result.text.contains("\n#bootstrap_expect = 1\n"))
    }

    @Test func peersStayACommentUntilTheSecretIsThere() throws {
        let result = try imported(try Disk.sample("patroni.yml"))
        #expect(result.text.contains("\n#peers = '10.0.0.2, 10.0.0.3'\n"))
        let elsewhere = try imported("name: a\netcd: {hosts: ['u:SECRET@10.9.9.9:2379']}")
        #expect(!elsewhere.text.contains("10.9.9.9"))
    }

    @Test func theLiveConfigurationGoesBeforeThatOfTheBootstrap() throws {
        let disk = Disk([
            "/p": try Disk.sample("patroni.yml"), "/shown": "ttl: 20\nsynchronous_mode: false\n",
            Self.live: #"{"ttl": 45, "synchronous_mode": true, "synchronous_mode_strict": true, "x": 1}"#,
        ])
        let result = try disk.patroni()
        #expect(result.sources == ["/p", Self.live] && !result.warns("NOT read"))
        #expect(result.values["synchronous_mode"] == "quorum_strict")
        #expect(result.values["maximum_lag_on_failover"] == "1MB")
        #expect(result.keys(.timer) == ["dynamic.ttl = 45"] && result.keys(.unknown).contains("dynamic.x"))
        #expect(try disk.patroni(dynamic: "/shown").values["synchronous_mode"] == "off")
        #expect(try disk.patroni("/shown").keys(.timer) == ["dynamic.ttl = 20"])
        #expect(refusal { try disk.patroni(dynamic: "/p") }.contains("show-config"))
    }

    @Test(arguments: [
        ("synchronous_mode: quorum", "quorum"), ("synchronous_mode: 'Yes'", "quorum"),
        ("synchronous_mode_strict: true", nil), ("synchronous_mode: false", "off"),
        ("synchronous_mode: perhaps", nil),
        ("postgresql: {parameters: {synchronous_standby_names: '*'}}", "quorum_strict"),
    ])
    func durabilityIsKept(theirs: String, ours: String?) throws {
        #expect(try imported("ttl: 30\n" + theirs).values["synchronous_mode"] == ours)
    }

    @Test func portsMakeRoomForEachOther() throws {
        let values = try imported("name: a\npostgresql: {listen: '*:5433'}\nrestapi: {listen: ':5434'}")
            .values
        let ports = ["proxy_port", "http_port", "postgres_port", "proxy_readonly_port"].map { values[$0] }
        #expect(ports == ["5433", "5434", "5435", "5436"])
        #expect(try imported("name: a\npostgresql: {listen: 'h:99999'}").warns("set proxy_port yourself"))
        let six = try imported("name: a\npostgresql: {listen: '[::1],[fd00::1]:6000'}").values
        #expect(six["node_address"] == "fd00::1" && six["proxy_port"] == "6000")
    }

    @Test func whatMatriarchdWouldRefuseIsNamedInstead() throws {
        let result = try imported(
            #"""
            scope: "a\nbootstrap_expect = 1"
            name: [a]
            "x\nnode_kind = witness": 1
            postgresql:
              data_dir: /var/lib/matriarch
              bin_dir: bin
              authentication: {superuser: {username: "o'\u0301\\n"}, password:SECRET}
            """#)
        #expect(result.keys(.attention).contains("name"))
        for key in ["cluster_name", "data_directory", "postgres_bin_directory"] {
            #expect(result.warns("set \(key) yourself"))
        }
        #expect(result.values["operator_role"] == "o'\u{301}\\n")
    }

    @Test func tagsMeanWhatTheyMeanToPatroni() throws {
        let cases = [
            "nofailover: 'false'": "nofailover", "sync_priority: 0, nosync: off": "nosync",
            "nofailover: false, failover_priority: 0": "priority=1", "failover_priority: 010": "priority=8",
        ]
        for (theirs, ours) in cases { #expect(try imported("tags: {\(theirs)}").values["tags"] == ours) }
    }

    @Test func spiloNamesTheMemberBelowPostgresql() throws {
        let result = try imported(
            "scope: a\nrestapi: {listen: ':8008'}\npostgresql: {name: b, listen: '*:5432'}")
        #expect(result.values["node_name"] == "b" && !result.keys(.attention).contains("restapi.listen"))
    }

    @Test func theFilesOfADirectoryAreLaidOverEachOther() throws {
        let disk = Disk([
            "/p/1.yml": "scope: a\nname: a\ntags: {nosync: true, zone: x}", "/p/3.bak": "{",
            "/p/2.yaml": "name: b\ntags: {nosync: null}",
        ])
        let values = try disk.patroni().values
        #expect([values["cluster_name"], values["node_name"], values["tags"]] == ["a", "b", "zone=x"])
    }
}

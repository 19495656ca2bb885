import Testing

@testable import Importing

@Suite struct RepmgrTests {
    @Test func everyKeyBecomesASettingOrIsNamed() throws {
        let result = try Disk(["/r": try Disk.sample("repmgr.conf")]).repmgr()
        #expect(
            result.values == [
                "node_name": "db2", "node_address": "10.0.0.2", "data_directory": "/srv/pg/15/shop/",
                "postgres_bin_directory": "/usr/lib/postgresql/15/bin", "proxy_port": "5433",
                "postgres_port": "5435", "region": "east", "tags": "priority=60",
            ])
        #expect(result.keys(.unknown) == ["colour"] && result.keys(.timer) == ["reconnect_attempts = 6"])
        #expect(result.keys(.noCounterpart) == ["event_notification_command", "barman_host"])
        #expect(result.warns("NOT read") && !result.warns("AUTOMATICALLY"))
    }

    @Test func defaultsOfRepmgrAreNotLost() throws {
        let result = try Disk(["/r": "node_id=1"]).repmgr()
        #expect(result.values["tags"] == "priority=100" && result.warns("AUTOMATICALLY"))
        #expect(try Disk(["/r": "node_id=1\npriority=0"]).repmgr().values["tags"] == "nofailover")
    }

    @Test func postgresOwnFilesTellOfDurabilityAndPeers() throws {
        let disk = Disk([
            "/r": "node_id=1\ndata_directory='/d'\nconfig_directory='/c'",
            "/c/postgresql.conf": "include_dir 'conf.d'",
            "/c/conf.d/a.conf": "synchronous_standby_names = '*'",
            "/d/postgresql.auto.conf": "primary_conninfo = 'password=SECRET host=''db1'''",
        ])
        let values = try disk.repmgr(secret: "/s").values
        #expect(values["synchronous_mode"] == "quorum_strict" && values["peers"] == "db1")
    }

    @Test func includedFilesAreReadInOrder() throws {
        let disk = Disk([
            "/etc/r": "node_name=a\ninclude_if_exists 'none'\nINCLUDE_DIR 'd'\npriority=1",
            "/etc/d/1.conf": "node_name=b\npriority=2", "/etc/d/2.conf": #"node_name='\143'"#,
            "/etc/d/3": "?",
        ])
        let values = try disk.repmgr("/etc/r").values
        #expect(values["node_name"] == "c" && values["tags"] == "priority=1")
    }

    @Test(arguments: [
        ("postgresql://u:SECRET@db1:6000/repmgr?sslmode=require", "db1", "6000"),
        ("postgres://[fd00::1]/repmgr", "fd00::1", "5432"), ("postgres:///r?host=db%31&port=7", "db1", "7"),
        ("password=SECRET\\\\ host=x hostaddr=10.0.0.1", "10.0.0.1", "5432"), ("host=/run port=1", nil, "1"),
        ("postgres://u:SECRET/1@db1/r", nil, "5432"), ("host=a password=''SECRET", nil, "5432"),
    ])
    func conninfoIsReadAsByLibpq(conninfo: String, host: String?, port: String) throws {
        let values = try Disk(["/r": "conninfo='\(conninfo)'"]).repmgr().values
        #expect(values["node_address"] == host && values["proxy_port"] == port)
    }

    @Test(arguments: [
        ("node_id=1\nconninfo=host=a password=SECRET", "/r:2: a value with spaces"),
        ("conninfo='SECRET", "/r:1: the quote is not closed"), ("node_id=", "no value"),
        ("include 'r'", "include itself"), ("include 'x'", "/x, which does not exist"),
        ("", "not a repmgr.conf"),
    ])
    func aMistakeIsNamedWithItsLine(text: String, words: String) {
        let said = refusal { try Disk(["/r": text]).repmgr() }
        #expect(said.contains(words), "\(said)")
    }
}

import FoundationEssentials
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Users and databases", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct AccountTests {
        /// What psql says at the URL that was printed, on that node.
        private func ask(_ url: String, _ statement: String, on node: ClusterNode) throws -> Tool.Outcome {
            // What follows on the command line is for our own programs.
            let script = #"exec "$0" -Atc "$2" "$1""#
            return try node.run(["sh", "-c", script, node.postgresBin + "/psql", url, statement])
        }

        /// What a command says to programs.
        private func answer<Value: Decodable>(_ node: ClusterNode, _ words: String...) throws -> Value {
            let told = try node.command(words + ["--json"])
            #expect(told.status == 0, "\(words): \(told.error)")
            let decoder = JSONDecoder()
            decoder.keyDecodingStrategy = .convertFromSnakeCase
            return try decoder.decode(Value.self, from: Data(told.output.utf8))
        }

        private func expectRefusal(_ node: ClusterNode, _ words: [String], _ reason: String) throws {
            let told = try node.command(words)
            #expect(told.status == 1 && told.error.contains(reason), "\(words): \(told.error)")
        }

        @Test("An app that is detached can't log in, and finds its tables again when it is attached")
        func attached() throws {
            struct App: Decodable { let username: String, password: String, databaseUrl: String }
            try Arena.trial { cluster, _ in
                let home = cluster.others(than: try cluster.primary())[0]
                let told = try home.command("attach", "My-Shop")
                #expect(told.status == 0, "\(told.error)")
                let line = try #require(told.output.wholeMatch(of: #/DATABASE_URL=(postgresql:.+)\n/#))
                let url = String(line.1)
                let made = try ask(url, "create table goods as select 42 as number", on: home)
                #expect(made.status == 0, "\(made.error)")
                try expectRefusal(home, ["attach", "my-shop"], "is attached already")
                let detached = try home.command("detach", "My-Shop")
                #expect(detached.status == 0, "\(detached.error)")
                #expect(try ask(url, "select 1", on: home).status != 0)
                let session = try Session(home.entrance, within: .seconds(10))
                #expect(try session.run("select from pg_roles where rolname = 'my_shop'").isEmpty)
                #expect(try session.run("select from pg_database where datname = 'my_shop'").count == 1)
                try expectRefusal(home, ["detach", "My-Shop"], "is not attached")
                let app: App = try answer(home, "attach", "My-Shop")
                #expect(app.username == "my_shop" && app.databaseUrl.contains(app.password))
                let found = try ask(
                    app.databaseUrl, "update goods set number = number + 1 returning number", on: home)
                #expect(found.output.hasPrefix("43\n"), "\(found.error)")
                for words in [
                    ["detach", "My-Shop"], ["database", "drop", "--yes", "my_shop"],
                    ["user", "drop", "my_shop_detached"],
                ] {
                    let gone = try home.command(words)
                    #expect(gone.status == 0, "\(words): \(gone.error)")
                }
            }
        }

        /// A user with grants in a database that allows no connections keeps everything.
        private func expectNothingHalfDone(
            _ home: ClusterNode, _ operating: Session, droppingUser name: String
        ) throws {
            try operating.run("create database closed", within: .seconds(60))
            var endpoint = home.entrance
            endpoint.database = "closed"
            let grant = "create table lent (); grant select on lent to \"o\"\"Neil b\""
            try Session(endpoint, within: .seconds(10)).run(grant)
            try operating.run("alter database closed allow_connections false")
            try expectRefusal(home, ["user", "drop", name], "closed")
            let rights = "select has_table_privilege(rolname, 'lent', 'select') and rolcanlogin from pg_roles"
            #expect(try operating.value(rights + " where rolname like 'o%Neil b'") == "t")
            try operating.run("drop database closed", within: .seconds(60))
        }

        @Test("A password file with a byte order mark and CRLF gives the password alone")
        func passwordFile() throws {
            try Arena.trial { cluster, _ in
                let home = try cluster.primary()
                let file = home.directory + "/chosen-password"
                try Data("\u{FEFF}correct horse\r\n".utf8).write(to: URL(filePath: file))
                try home.order("user", "create", "berta", "--password-file", file)
                var endpoint = home.entrance
                (endpoint.user, endpoint.password) = ("berta", "correct horse")
                #expect(try Session(endpoint, within: .seconds(10)).value("select user") == "berta")
                try home.order("user", "drop", "berta")
            }
        }

        @Test("Users and databases come and go under any name; what is needed, owned or in use stays")
        func named() throws {
            struct Created: Decodable { let password: String }
            struct User: Decodable { let username: String, superuser: Bool, databases: [String] }
            struct Database: Decodable { let name: String, owner: String, sizeBytes: Int, users: [String] }
            let (name, database) = (#"o"Neil b"#, "Größe 'X'")
            try Arena.trial { cluster, _ in
                let home = cluster.others(than: try cluster.primary())[0]
                let created: Created = try answer(home, "user", "create", name)
                try expectRefusal(home, ["user", "create", name], "already exists")
                #expect(try home.command("database", "create", database, "--owner", name).status == 0)
                let users: [User] = try answer(home, "user", "list")
                let user = try #require(users.first { $0.username == name })
                #expect(!user.superuser && user.databases.contains(database))
                let databases: [Database] = try answer(home, "database", "list")
                let made = try #require(databases.first { $0.name == database })
                #expect(made.owner == name && made.sizeBytes > 0 && made.users.contains(name))
                var endpoint = home.entrance
                (endpoint.user, endpoint.password, endpoint.database) = (name, created.password, database)
                let session = try Session(endpoint, within: .seconds(10))
                try expectRefusal(home, ["database", "drop", "--yes", database], "--force")
                try expectRefusal(home, ["user", "drop", name], database)
                #expect(try session.value("select 1") == "1", "a refusal changes nothing")
                #expect(try home.command("database", "drop", "--yes", database, "--force").status == 0)
                let operating = try Session(home.entrance, within: .seconds(10))
                try operating.run("create table lent (); grant select on lent to \"o\"\"Neil b\"")
                try expectNothingHalfDone(home, operating, droppingUser: name)
                let dropped = try home.command("user", "drop", name)
                #expect(dropped.status == 0, "\(dropped.error)")
                try operating.run("drop table lent")
                try expectRefusal(home, ["user", "drop", name], "no such role")
                for needed in ["postgres", "repluser", "matriarch_admin"] {
                    try expectRefusal(home, ["user", "drop", needed], "needs that role")
                }
                try expectRefusal(home, ["database", "drop", "--yes", "postgres"], "needs that database")
            }
        }
    }
}

import Consensus
import Glibc
import Lab
import Platform
import Supervision
import Synchronization
import TestSupport
import Testing

@testable import Postgres

/// What a member lacks is named before it copies. The source here never reads the settings that are added to
/// its files, so it runs without what they name.
@Suite(.serialized) struct CloneNeedsTests {
    @Test(.requiresPostgres) func aNewMemberWaitsForWhatItLacksAndAnOldOneDoesNot() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                let outside = a.directory.file("outside")
                try a.shell(
                    """
                    mkdir conf.d; echo "include_dir 'conf.d'" >> postgresql.conf
                    cat > conf.d/more.conf <<END
                    include '\(outside)/more.conf'
                    include_if_exists '\(outside)/optional.conf'
                    ssl = on
                    ssl_cert_file = '\(outside)/server.crt'
                    ssl_key_file = 'server.key'
                    lc_time = 'xx_XX.UTF-8'
                    shared_preload_libraries = 'overridden'
                    END
                    echo "session_preload_libraries = 'plpgsql, \\"\(outside)/a b\\"'" >> postgresql.auto.conf
                    """)
                b.settings = [PostgresSetting("shared_preload_libraries", "absent")]
                let data = b.postgres.dataDirectory
                let said = Mutex<[String]>([])
                let supply = """
                    mkdir \(outside); cd \(outside); touch server.crt 'a b.so'
                    printf "lc_time = C\\nshared_preload_libraries = ''\\n" > more.conf
                    echo "include '\(outside)/more.conf'" >> \(a.postgres.data("conf.d/more.conf"))
                    """
                let outcome = b.context(Cancellation()) { word in
                    guard case .note(let text) = word else { return }
                    said.withLock { $0.append(text) }
                    guard text.hasPrefix("nothing is copied"), !Files.exists(outside) else { return }
                    #expect(!Files.exists(data))
                    #expect(throws: Never.self) { try Tool.run(["sh", "-ec", supply]) }
                }.outcome(of: try b.cloneOrder(from: a))
                #expect(outcome.result == .done)
                let notes = said.withLock { $0 }
                try #require(notes.count == 2, "\(notes)")
                for words in ["/more.conf", "/server.crt (ssl_cert_file)", "xx_XX.UTF-8", "/a b ", "absent"] {
                    #expect(notes[0].contains(words), "\(notes)")
                }
                for words in ["optional", "server.key", "plpgsql", "overridden"] {
                    #expect(!notes[0].contains(words), "\(notes)")
                }
                // Postgres starts without the cluster's settings where it must.
                #expect(notes[1].hasSuffix("lacks the library absent (shared_preload_libraries)"), "\(notes)")

                try a.shell("rm -r \(outside)")
                try a.sql("update pg_database set datctype = 'xx_XX' where datname = 'template1'")
                try b.shell("rm conf.d/more.conf")
                #expect(try b.complete(b.cloneOrder(from: a)).contains("locale xx_XX (database template1)"))
            }
        }
    }
}

@Suite(.tags(.migration), .serialized) struct CloneNeedsMovingTests {
    @Test(.requiresPostgres) func aMissingLocaleIsAwaitedUntilTheCloneIsCancelled() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                try a.sql("update pg_database set datctype = 'xx_XX' where datname = 'template1'")
                let cancellation = Cancellation()
                let progress = Mutex("")
                let outcome = b.context(cancellation) { word in
                    guard case .waiting(let text) = word else { return }
                    progress.withLock { $0 = text }
                    cancellation.cancel()
                }.outcome(of: try b.cloneOrder(from: a))
                let said = progress.withLock { $0 }
                #expect(said.hasSuffix("has the locale xx_XX (database template1)"))
                #expect(outcome.reason != nil && !Files.exists(b.postgres.dataDirectory))
            }
        }
    }

    @Test(.requiresPostgres) func onlyAnotherCollationVersionIsNamedAndItHoldsNothingUp() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b, c) = (try Instance("a"), try Instance("b"), try Instance("c"))
                try a.found()
                let hasICU = try a.open().version.has(.databaseCollationVersions)
                if hasICU {
                    try a.sql("create database icu template template0 locale_provider icu icu_locale 'de'")
                }
                // Postgres gives every locale of glibc the same version, so this one need not exist.
                try a.sql("create database sorted")
                try a.sql("update pg_database set datcollate = 'xx_XX' where datname = 'sorted'")
                try a.sql("update pg_collation set collcollate = 'xx_XX' where collname = 'POSIX'")
                func lacks(_ node: Instance) throws -> String {
                    let needs = CatalogPrerequisiteCheck(instance: node.postgres, source: try a.open())
                    return try needs.lacks().map(\.text).joined(separator: "\n")
                }
                #expect(try lacks(b) == "the locale xx_XX (database sorted)")
                let function = "pg_\(hasICU ? "database_" : "")collation_actual_version"
                try a.sql("alter function \(function) rename to former")
                try a.sql("create function pg_catalog.\(function)(oid) returns text return '1.5'")
                #expect(try lacks(b).contains("collation version 1.5 of glibc (database "))
                try a.sql("update pg_database set datcollate = 'C' where datname = 'sorted'")
                let notes = try c.complete(c.cloneOrder(from: a))
                guard hasICU, Programs.binaries.hasPrefix("/usr/lib/") else { return }
                // The ICU of a build that brings its own C++ library can't be asked.
                #expect(
                    notes.contains(
                        "collation version 1.5 of ICU (database icu). This machine has version 15"),
                    "\(notes)")
            }
        }
    }
}

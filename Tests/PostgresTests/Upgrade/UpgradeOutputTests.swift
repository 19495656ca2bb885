import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

struct UpgradeOutputTests {
    private static let said = """
        Performing Consistency Checks
        -----------------------------
        Checking cluster versions                                     ok
        Checking for objects affected by Unicode update               warning
        Some relations might be affected.
        The list is in the file:
            out/unicode_dependent_rels.txt
        Checking for something of a later version                     warning
        Look at it.

        If pg_upgrade fails after this point, you must re-initdb the new cluster.
        Creating script to delete old cluster
        WARNING:  the tablespace is in a strange place
        Checking for extension updates                                notice

        Run the file
            update_extensions.sql
        to update them.

        Upgrade Complete
        ----------------
            ./delete_old_cluster.sh
        """

    @Test func everyWarningIsShownAndOnlyUnwatchedOnesAreLeftToTheOperator() throws {
        let directory = try TemporaryDirectory("upgrade-output")
        try Files.makeDirectory(directory.file("out"))
        try Files.replace(
            directory.file("out/unicode_dependent_rels.txt"),
            "In database: my shop\n  (oid=20) public.checked\n  (oid=21) public.by_name\n")
        try Files.replace(directory.file("update_extensions.sql"), "ALTER EXTENSION hstore UPDATE;\n")
        try Files.replace(directory.file("delete_old_cluster.sh"), "rm -rf data\n")
        var member = PostgresInstance(
            dataDirectory: directory.file("data"), binDirectory: "", runtimeDirectory: "",
            socketDirectory: "",
            port: 0, listenAddresses: "", clusterName: "", adminRole: "")
        member.logDirectory = directory.file("logs")
        let (output, notes) = (
            try UpgradeOutput(Self.said, in: directory.path), UpgradeNotes(member, major: 18)
        )
        let kept = directory.file("logs/upgrade-to-18")

        let shown = try output.keep(in: notes)
        try #require(shown.count == 4)
        #expect(
            shown[0].contains("\(kept)/unicode_dependent_rels.txt") && shown[0].contains("public.by_name"))
        #expect(shown[1] == "Checking for something of a later version: Look at it.")
        #expect(shown[2] == "WARNING: the tablespace is in a strange place")
        #expect(shown[3].hasSuffix("to update them. [ALTER EXTENSION hstore UPDATE;]"))
        #expect(
            try Files.list(kept).sorted() == [
                "pg_upgrade.log", "unicode_dependent_rels.txt", "update_extensions.sql",
            ])

        #expect(notes.remainingWork == nil)
        let watched: Set = [UpgradeOutput.watchedIndex("21", in: "my shop")]
        try notes.leaveToOperator(output.unwatchedWarnings(watchedIndexes: watched))
        let cause = try #require(notes.remainingWork?.cause)
        #expect(cause.contains("public.checked in the database my shop") && cause.contains("Look at it."))
        #expect(!cause.contains("by_name") && !cause.contains("hstore"))
    }
}

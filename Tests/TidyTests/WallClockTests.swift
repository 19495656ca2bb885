import TestSupport
import Testing

/// The clock on the wall is set by people and by NTP, an hour back if they like: it may be shown, and nothing
/// may be decided by it (protocol: Times).
@Suite struct WallClockTests {
    /// The files that may read the wall clock, and what for.
    static let places = [
        "Sources/Platform/Clocks.swift": "reads it",
        "Sources/matriarchd/Storage/AgentRunFile.swift":
            "the age of a crash; a set clock only forgets crashes",
        "Sources/Platform/Log.swift": "the date before a line of the log",
        "Sources/matriarchd/Startup/Configuration+Proof.swift": "the end of a certificate that is issued",
        "Sources/Control/Answers/AnswerLines.swift": "the date of an event",
        "Sources/Postgres/Operations/Source/SourceClusterProbe.swift": "the date of the source's shutdown",
        "Sources/Postgres/WAL/DivergedWAL.swift": "the date in a note for people",
        "Sources/Migration/Copy/SystemIdentifierReplacer.swift": "a new identifier, as initdb makes it",
        "Sources/matriarchd/Startup/Configuration+Node.swift": "the date of joining, in `status`",
        "Sources/Postgres/PgBackRest/RestoreTime.swift":
            "the time that a restore goes to, as commits bear it",
        "Sources/Backup/Restore/RestoreTestRunner.swift": "the date of a restore test",
        "Sources/matriarchd/Backup/VerifyHandler.swift": "the date of a restore test that was not made",
        "Sources/matriarchd/Backup/BackupScheduler.swift": "when a backup is due",
        "Sources/matriarchd/Backup/BackupHandler.swift": "the next backup, in `backup list`",
        "Sources/Postgres/PgBackRest/BackupTimeFormatter.swift": "the dates of backups",
        "Sources/Control/Doctor/BackupFindings.swift": "the date of the newest backup",
        "Sources/matriarch/Backup/BackupCommand.swift": "whether the next backup is due now",
        "Sources/HTTP/StatusPage+Backups.swift": "the date of the newest backup",
        "Sources/matriarchd/Runtime/ClockWatch.swift": "what is due, while the majority's clocks agree",
        "Sources/Control/Answers/ScheduledCommand+Date.swift": "the date of a scheduled command",
        "Sources/HTTP/StatusReportJSON.swift": "the date of a scheduled command",
        "Sources/matriarchd/Storage/AlarmFile.swift": "the age of an alarm, through a reboot",
        "Sources/matriarchd/Hooks/Hooks.swift": "the date in a call of the hook that is sent late",
        "Sources/Postgres/PgBackRest/ArchivePushScript.swift":
            "whether an error is recent enough to be shown",
        "Sources/HTTP/StatusPage.swift": "the time at which a page was written",
        "Sources/matriarchd/Reporting/StatusPublisher.swift": "the dates in `status`",
        "Sources/matriarch/Commands/DoctorCommand.swift": "whether something keeps it right",
        "Sources/matriarchd/Commands/Doctor.swift": "how long a certificate is good, for `doctor`",
        "Sources/matriarchd/Runtime/CertificateWatch.swift": "how long a certificate is good",
        "Sources/Postgres/TLS/TLSFiles.swift": "when the certificate of Postgres is renewed",
        "Sources/Migration/Release/ReleasedTLS.swift": "the end of a certificate that is issued",
        "Sources/Postgres/Operations/Archive/ArchiveStatusFiles.swift":
            "how long WAL has waited, by its file's date",
        "Tools/Nemesis/History.swift": "the time that a restore goes to",
        "Sources/COpenSSL/COpenSSL.c": "whether a certificate is good",
        "Sources/matriarchd/Commands/ControlHandler.swift":
            "when a pause ends, in words; it ends by the boot clock",
    ]

    /// The dates in the document, and who hands them on; no rule reads them.
    static let dates = [
        #"\.joined\b(?!\()"#: [
            "Sources/Supervision/Model/Member.swift", "Sources/Supervision/Membership/Membership.swift",
            "Sources/Supervision/Monitoring/Reporting/Status.swift",
        ],
        #"\b[pP]ause\??\.until\b"#: [],
    ]

    private static let looks =
        #"\bWallClock\b|CLOCK_(REALTIME|TAI)|\bgettimeofday\b|\btime\((nil|NULL|0|&)|\bDate(\(|\.now)"#

    private static var product: [String] {
        ["Sources", "Tools"].flatMap(SourceTree.files).filter { path in
            let isSource = [".swift", ".c", ".h"].contains { path.hasSuffix($0) }
            return isSource && !path.hasPrefix("Tools/Lab/") && !path.hasPrefix("Tools/matriarch-lab/")
        }
    }

    // row 23
    @Test func onlyNamedPlacesLookAtTheClockOnTheWall() throws {
        var seen = Set<String>()
        let looks = try LinePattern(Self.looks)
        for path in Self.product {
            let file = SourceFile(path: path, text: try SourceTree.read(SourceTree.root + "/" + path))
            let lines = looks.lines(in: file)
            if Self.places[path] != nil, !lines.isEmpty { seen.insert(path) }
            guard Self.places[path] == nil else { continue }
            #expect(lines.isEmpty, "\(path): lines \(lines) look at the clock on the wall; use BootClock")
        }
        #expect(seen == Set(Self.places.keys), "a place in the table does not look at it any more")
    }

    /// Database time is wall time too: what Postgres says of dates must not come back as a fact.
    @Test func noQueryAsksPostgresForTheTime() throws {
        let words = #/\bnow\(\)\s*[-+<>]|clock_timestamp|current_timestamp|replay_timestamp|localtimestamp/#
        // This query only shows a person how long each transaction has run.
        let forPeople = "Sources/Postgres/Probes/Doctor/HealthQuery+Work.swift"
        for path in Self.product
        where path.contains(#/^Sources.(Postgres|Backup|Migration)/#) && path != forPeople {
            let text = try SourceTree.read(SourceTree.root + "/" + path)
            let queries = SourceFile(path: path, text: text).textLines(with: "now()", "timestamp").filter {
                !$0.contains("BootClock.now()")
            }
            #expect(!queries.contains { $0.contains(words) }, "\(path) asks Postgres for the time")
        }
    }

    @Test func theDatesInTheDocumentAreOnlyPassedOn() throws {
        for (date, files) in Self.dates {
            let read = try LinePattern(date)
            let compared = try Regex(date + #"\s*(==|!=|[<>]|[-+])"#).wordBoundaryKind(.simple)
            for file in PureBlock.files where !file.path.hasPrefix("Tools/Simulator/") {
                let lines = read.lines(in: file).map { file.codeLines[$0 - 1] }
                #expect(lines.isEmpty || files.contains(file.path), "\(file.path) reads a date: \(lines)")
                #expect(!lines.contains { $0.contains(compared) }, "\(file.path) compares a date")
            }
        }
    }

    @Test func aPlantedLookIsFound() throws {
        let planted = """
            let now = WallClock.now()
            clock_gettime(CLOCK_REALTIME, &now);
            clock_gettime(CLOCK_BOOTTIME, &now);
            let start = time(nil)
            wait(time: now)
            """
        #expect(
            try LinePattern(Self.looks).lines(in: SourceFile(path: "planted", text: planted)) == [1, 2, 4])
    }
}

internal import Config
internal import Consensus
internal import Glibc
internal import Platform
internal import Supervision

/// Runs the readiness checks `archive`, `second-archive`, `slots`, `subscriptions` and `hook`. They test
/// things that only a primary needs. Without these checks, a standby's problem with them would show only
/// after its promotion.
struct PrimaryDutyCheck {
    let duties: PrimaryDuties
    let member: MemberID
    let instance: PostgresInstance
    let session: Connection
    /// The file stamp of the pgBackRest program that last passed the version check; nil if none has passed.
    /// It is cached so that each run does not have to start pgBackRest a second time to ask for its version.
    var versionCheckedProgram: Files.FileVersionStamp?

    /// The timeout for each external program or connection attempt. It is short because a failed check is run
    /// a second time for confirmation, and `matriarch status --check` waits for both runs.
    private static let timeout = Duration.seconds(2)
    private static let publisherLimit = 16

    mutating func run(_ report: inout ReadinessReport) {
        func attempt(_ check: ReadinessCheck, _ work: (inout ReadinessReport) throws -> Void) {
            do { try work(&report) } catch { report.unproven.append((check, "\(error)")) }
        }
        attempt(.archive) { report in
            duties.repositories.isEmpty ? try tryOwnArchiver(&report) : try tryRepository(.first, &report)
        }
        attempt(.secondArchive) { try tryRepository(.second, &$0) }
        attempt(.slots, trySlots)
        attempt(.subscriptions, tryPublishers)
        guard let hook = duties.hook else { return }
        report.conclude(
            .hook,
            failure: access(hook, X_OK) == 0 ? nil : "hook_command \(hook) is missing or not executable",
            remedy: "install the hook on \(member), and make it executable for the agent's user",
            otherwise: "\(hook) is executable; `matriarch alarms --test` tests whether it works")
    }

    private func rows(_ question: String) throws -> [[String]] {
        try session.query(question, until: .after(ReadinessProbe.timeout)).cells.map { $0.map { $0 ?? "" } }
    }

    /// Runs the shell test `condition` with `word` as `$1`, and returns whether it succeeds. The test runs in
    /// a child process with a timeout, because access to a mounted file system may hang.
    private func holds(_ condition: String, of word: String) throws -> Bool {
        try ChildProcess.run(
            "/bin/sh", ["-c", condition, "sh", word], workingDirectory: instance.dataDirectory,
            until: .after(Self.timeout)
        ).exit.isSuccess
    }

    private mutating func tryRepository(_ rank: RepositoryOrdinal, _ report: inout ReadinessReport) throws {
        guard let repository = duties.repositories[rank] else { return }
        let (tool, place) = (PgBackRest(instance, stanza: repository.stanza, rank: rank), repository.location)
        let directory = "archive/\(repository.stanza)"
        var failure: String?
        do throws(BackupError) {
            let names = try tool.run(["repo-ls", directory], within: Self.timeout)
            if !names.contains("archive.info") {
                failure = "the repository does not contain the cluster's archive"
            }
            let program = Files.stamp(tool.program)
            if program == nil || program != versionCheckedProgram { try tool.checkVersion() }
            versionCheckedProgram = program
        } catch { failure = error.description }
        if failure == nil, repository.isDirectory, try !holds(#"test -w "$1""#, of: "\(place)/\(directory)") {
            failure = "the archive directory is not writable"
        }
        report.conclude(
            rank == .first ? .archive : .secondArchive,
            failure: failure.map {
                "if this member were the primary, it would fail to archive WAL to \(place): \($0)"
            },
            remedy: "make sure that \(member) has pgBackRest installed and can access the repository",
            otherwise: "pgBackRest finds the cluster's archive in \(place)")
    }

    /// Checks that the operator's own `archive_command` or `archive_library` is installed. The command is not
    /// run, because that would put a file into the archive.
    private func tryOwnArchiver(_ report: inout ReadinessReport) throws {
        let question = """
            select current_setting('archive_command'), current_setting('archive_library', true)
            where current_setting('archive_mode') <> 'off'
            """
        guard let row = try rows(question).first, !row[1].isEmpty || !ArchiveCommand.doesNothing(row[0])
        else {
            return
        }
        var failure = row[1].isEmpty ? nil : try LibraryCheck.firstError(of: [row[1]], session)
        if row[1].isEmpty,
            let program = row[0].prefixMatch(of: #/\s*([\w.\/-]+)(?:\s|$)/#).map({ String($0.1) }),
            try !holds(program.contains("/") ? #"test -x "$1""# : #"command -v "$1""#, of: program)
        {
            failure = "archive_command needs \(program), which is missing or not executable"
        }
        guard let failure else {
            return report.unproven.append(
                (
                    .archive,
                    "your own archive_command or archive_library is installed; this check does not test "
                        + "whether it works"
                ))
        }
        report.faults.append(
            ReadinessFault(
                .archive, "if this member were the primary, it would fail to archive WAL: \(failure)",
                remedy: "install the missing program or library on \(member)"))
    }

    private func trySlots(_ report: inout ReadinessReport) throws {
        let row = try rows("select current_setting('max_replication_slots'), current_setting('wal_level')")[0]
        let wrongSetting: String? =
            if Int(row[0]) ?? 0 < duties.slotCount {
                "max_replication_slots = \(row[0]) is too low: as primary, this member would need "
                    + "\(duties.slotCount)"
            } else if !duties.plugins.isEmpty, row[1] != "logical", session.version.major < 19 {
                "wal_level = \(row[1]), but the logical slots need wal_level = logical"
            } else {
                nil
            }
        var failure = wrongSetting
        var remedy = "correct this setting on \(member), then restart Postgres there"
        if wrongSetting == nil, let error = try LibraryCheck.firstError(of: duties.plugins, session) {
            failure = "a logical decoding output plugin can't be loaded: \(error)"
            remedy = "install the plugin on \(member)"
        }
        report.conclude(
            .slots, failure: failure, remedy: remedy,
            otherwise:
                "max_replication_slots is high enough for \(duties.slotCount) slots, and the output "
                + "plugins of all logical slots can be loaded")
    }

    /// Checks that the publisher of each enabled subscription accepts a TCP connection. The check does not
    /// log in, because the publisher would log and count each login.
    private func tryPublishers(_ report: inout ReadinessReport) throws {
        let all = try rows(
            "select min(subname::text), subconninfo from pg_subscription where subenabled group by 2")
        let probes = all.prefix(Self.publisherLimit).compactMap { row -> (String, PortProbe)? in
            guard let place = Conninfo(row[1]), let host = place.host, let port = UInt16(place.port ?? "5432")
            else {
                return nil
            }
            return (row[0], PortProbe(host, port))
        }
        let deadline = Deadline.after(Self.timeout)
        let failure = probes.compactMap { name, probe in
            probe.refusal(until: deadline).map {
                "this member can't reach the publisher of subscription \(name): \($0)"
            }
        }.first
        if failure == nil, probes.count < all.count {
            let text =
                "\(probes.count) of \(all.count) publishers were tested; those with a Unix socket or a "
                + "list of hosts are skipped"
            return report.unproven.append((.subscriptions, text))
        }
        guard !all.isEmpty else { return }
        report.conclude(
            .subscriptions, failure: failure,
            remedy: "make sure that \(member) can connect to the publisher's address",
            otherwise: "each publisher's port accepts a connection")
    }
}

extension ReadinessReport {
    fileprivate mutating func conclude(
        _ check: ReadinessCheck, failure: String?, remedy: String, otherwise text: String
    ) {
        conclude(check, failure.map { [ReadinessFault(check, $0, remedy: remedy)] } ?? [], otherwise: text)
    }
}

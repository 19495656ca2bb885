import Config
import Control
import Platform

/// The entry point of the `matriarch` program. It parses the command line and runs the command. Most commands
/// send a request to the local agent and print the reply.
enum CommandLineProgram {
    static func run(_ arguments: [String]) -> Int32 {
        // `--json` is detected before parsing, so that a usage error from the parser is printed as JSON too.
        var wantsJSON = arguments.prefix { $0 != "--" }.contains("--json")
        let code = run(arguments, wantsJSON: &wantsJSON)
        if wantsJSON, let failure = CommandOutputRecorder.failure(code) {
            StandardOutput.write(jsonOf: failure)
        }
        return code.rawValue
    }

    private static func run(_ arguments: [String], wantsJSON: inout Bool) -> ExitCode {
        let parsed: ParsedArguments
        do { parsed = try ArgumentParser.parse(arguments) } catch { return fail(.usage, "\(error)") }
        switch parsed {
        case .help(let text): StandardOutput.write(text)
        case .version where wantsJSON: StandardOutput.write(jsonOf: ["version": MatriarchVersion.version])
        case .version: StandardOutput.write("matriarch \(MatriarchVersion.version)\n")
        case .run(let invocation):
            wantsJSON = invocation.wantsJSON
            return run(invocation)
        }
        return .done
    }

    private static func run(_ invocation: Invocation) -> ExitCode {
        let sources = ConfigurationSources(
            machine: LocalMachine.facts, files: LocalMachine.files, path: invocation.config, flags: [])
        if let path = invocation.config, !Files.exists(path) {
            // Without this check, a mistyped path would make the command act on this machine's default
            // cluster.
            return fail(.configuration, "--config \(path): there is no such file")
        }
        let code = validateAndRun(invocation, sources, .readLeniently(sources))
        // The configuration was read leniently, because a running agent can still answer even if its
        // configuration file has become invalid since it started. If no agent answered, any errors in that
        // file are reported as the cause.
        guard code == .unreachable, case .refused(let errors) = Configuration.read(sources) else {
            return code
        }
        for error in errors { warn("\(error)") }
        return .configuration
    }

    private static func conversation(_ invocation: Invocation, _ configuration: Configuration) -> AgentClient
    {
        AgentClient(
            socketPath: ControlServer.socketPath(configuration.runtimeDirectory), invocation: invocation)
    }

    /// Runs the command. If the user typed it in the syntax of patronictl or repmgr, the function first
    /// checks the command line's assumptions, such as the cluster's name, against the cluster's status.
    private static func validateAndRun(
        _ invocation: Invocation, _ sources: ConfigurationSources, _ configuration: Configuration
    ) -> ExitCode {
        for note in invocation.assumptions.notes { CommandOutputRecorder.printToStderr("note: \(note)\n") }
        guard invocation.assumptions.needsStatus || invocation.namesAsMember(configuration.clusterName) else {
            return run(invocation, sources, configuration)
        }
        var poller = StatusPoller(conversation(invocation, configuration))
        guard let status = poller.poll() else { return poller.code }
        do { return run(try invocation.validated(by: status), sources, configuration) } catch {
            return fail(error.exitCode, "\(error)")
        }
    }

    private static func run(
        _ invocation: Invocation, _ sources: ConfigurationSources, _ configuration: Configuration
    ) -> ExitCode {
        let conversation = conversation(invocation, configuration)
        return switch invocation.entry.id {
        case .status: StatusCommand(conversation: conversation).run()
        case .alarms: AlarmsCommand(conversation: conversation).run()
        case .checks: ChecksCommand(conversation: conversation).run()
        case .explain: ExplainCommand(conversation: conversation).run()
        case .failover, .regionMove: FailoverCommand(conversation: conversation).run()
        case .quorumForce: ForcedFailoverCommand(conversation: conversation).run()
        case .memberList: MemberListCommand(conversation: conversation).run()
        case .memberRemove: MemberChangeCommand(conversation: conversation).remove()
        case .memberPromoteVoter: MemberChangeCommand(conversation: conversation).promoteVoter()
        case .memberDemoteVoter: MemberChangeCommand(conversation: conversation).demoteVoter()
        case .memberPreview, .accountRequest:
            preconditionFailure("internal error: this command can't be run from the command line")
        case .clusterDemote: DemoteCommand(conversation: conversation).run()
        case .clusterPromote: PromoteCommand(conversation: conversation).run()
        case .reinit: ReinitCommand(conversation: conversation).run()
        case .restart: RestartCommand(conversation: conversation).run()
        case .pause: PauseCommand(conversation: conversation).pause()
        case .resume: PauseCommand(conversation: conversation).resume()
        case .configShow: ConfigCommand(conversation: conversation).show()
        case .configApply, .configExport: SettingsFileCommand(conversation: conversation).run()
        case .configSet, .configReset: ConfigCommand(conversation: conversation).change()
        case .userList, .userCreate, .userDrop, .databaseList, .databaseCreate, .databaseDrop, .attach,
            .detach:
            AccountCommand(conversation: conversation, configuration: configuration).run()
        case .accessSet: AccessCommand(conversation: conversation).set()
        case .accessShow: AccessCommand(conversation: conversation).show()
        case .accessCheck: AccessCommand(conversation: conversation).check()
        case .accessReset: AccessCommand(conversation: conversation).reset()
        case .sessions: SessionsCommand(conversation: conversation).run()
        case .certificateAuthority: CertificateCommand(conversation: conversation).run()
        case .passwordRotate, .secretRotate: RotateCommand(conversation: conversation).run()
        case .url: URLCommand(conversation: conversation, configuration: configuration).run()
        case .connect: ConnectCommand(conversation: conversation, configuration: configuration).run()
        case .events: EventsCommand(conversation: conversation).run()
        case .doctor: DoctorCommand(conversation: conversation).run(sources, configuration)
        case .adopt: AdoptCommand(invocation: invocation).run()
        case .release: ReleaseCommand(conversation: conversation, configuration: configuration).run()
        case .importPatroni, .importRepmgr:
            ImportCommand(conversation: conversation, configuration: configuration).run()
        case .backupConfigure: BackupConfigureCommand(conversation: conversation).run()
        case .backupCreate: BackupCommand(conversation: conversation).create()
        case .backupList: BackupCommand(conversation: conversation).list()
        case .backupVerify: BackupVerifyCommand(conversation: conversation).run()
        case .restore: RestoreCommand(conversation: conversation, configuration: configuration).run()
        case .upgrade: UpgradeCommand(conversation: conversation).run()
        case .upgradeCancel: UpgradeCommand(conversation: conversation).cancel()
        case .upgradeFinish: UpgradeCommand(conversation: conversation).finish()
        case .upgradeRollback: UpgradeCommand(conversation: conversation).rollBack()
        case .secretCreate: SecretCommand(conversation: conversation, configuration: configuration).run()
        }
    }
}

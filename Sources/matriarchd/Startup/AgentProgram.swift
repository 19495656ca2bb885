import Config
import Control
import Glibc
import Migration
import Platform

/// Runs what the command line of `matriarchd` asks for, and returns the exit code.
enum AgentProgram {
    /// The exit code EX_CONFIG. It is used for errors that the operator fixes by editing the configuration,
    /// changing a file's owner or freeing a port.
    static let configurationExit: Int32 = 78

    static func run(_ arguments: [String]) -> Int32 {
        if arguments == [AgentReexecState.question] { return output(AgentReexecState.format) }
        let asked: AgentArguments
        do { asked = try AgentArguments(arguments) } catch { return refuse([error]) }
        switch asked.action {
        case .help: return output(AgentArguments.help)
        case .version: return output("matriarchd \(MatriarchVersion.version)\n")
        case .describeConfiguration: return output(SettingsManual.sampleFile)
        case .checkConfiguration: return check(asked)
        case .run: return serve(asked)
        case .runGuard:
            awaitDisks(asked)
            return become(asked) { try $0.guardSidecar() }
        case .runProxy: return become(asked) { $0.besideRunningPostgres.proxySidecar }
        case .release:
            return configured(by: sources(asked)) { configuration, _ in
                ReleaseProgram(configuration: configuration, modifiers: asked.modifiers).run().rawValue
            }
        case .adopt(let directory): return adopt(asked, directory)
        }
    }

    static func sources(_ asked: AgentArguments) -> ConfigurationSources {
        ConfigurationSources(
            machine: LocalMachine.facts, files: LocalMachine.files, path: asked.path, flags: asked.flags)
    }

    /// Reads the configuration and runs `body` with it. If the configuration is invalid, prints the errors
    /// and returns `configurationExit` instead.
    private static func configured(
        by sources: ConfigurationSources, _ body: (Configuration, [ConfigurationNotice]) -> Int32
    ) -> Int32 {
        switch Configuration.read(sources) {
        case .refused(let errors): return refuse(errors)
        case .ok(let configuration, let notices): return body(configuration, notices)
        }
    }

    private static func check(_ asked: AgentArguments) -> Int32 {
        configured(by: sources(asked)) { configuration, notices in
            let missing = DiskMountCheck(configuration, file: asked.path).missing()
            let running = configuration.ofRunningAgent
            let ofChanges =
                running.map { ConfigurationChangeCheck(running: $0, next: configuration).problems } ?? []
            let problems = missing.map { [$0.text] } ?? configuration.startProblems() + ofChanges
            for problem in problems { StandardOutput.writeToStandardError("matriarchd: \(problem)\n") }
            guard problems.isEmpty else { return configurationExit }
            let pending = running?.changes(to: configuration).filter { $0.change == .nodeRestart } ?? []
            if asked.wantsJSON {
                guard let text = try? JSON.text(of: ["needs_node_restart": pending.map(\.key)]) else {
                    return EXIT_FAILURE
                }
                return output(text + "\n")
            }
            let report = SettingsManual.report(on: configuration, notices: notices)
            return output(report + pending.map { "note: \($0)\n" }.joined())
        }
    }

    private static func adopt(_ asked: AgentArguments, _ directory: String) -> Int32 {
        var sources = sources(asked)
        sources.adopted = directory
        return configured(by: sources) { configuration, _ in
            let isCheck = asked.modifiers.contains(.check)
            let (report, isMisset) = NodeAdoption(
                configuration: configuration, directory: directory, isCheck: isCheck,
                mayStop: asked.modifiers.contains(.stop)
            ).run()
            // `matriarch adopt --json` requests JSON output by passing the flag `log_format` with the value
            // `json`.
            if asked.flags.contains(where: { $0.key == "log_format" && $0.value == "json" }) {
                do { StandardOutput.write(try JSON.text(of: report) + "\n") } catch {
                    StandardOutput.writeToStandardError(
                        "matriarchd: internal error: the answer can't be encoded as JSON: \(error)\n")
                }
            } else if isCheck || report.obstacles.isEmpty {
                StandardOutput.write(report.text)
            }
            for obstacle in report.obstacles {
                StandardOutput.writeToStandardError("matriarchd: \(obstacle)\n")
            }
            return report.obstacles.isEmpty ? 0 : isMisset && !isCheck ? configurationExit : EXIT_FAILURE
        }
    }

    private static func serve(_ asked: AgentArguments) -> Int32 {
        configured(by: sources(asked)) { configuration, notices in
            ProcessUsage.keepHeapSmall()
            Log.writeJSON(configuration.logFormat == .json)
            for notice in notices { Log.notice("\(notice)") }
            let effective = configuration.besideRunningPostgres
            for change in effective.changes(to: configuration) { Log.warning("\(change)") }
            let code = AgentProcess(effective, asked).run()
            Log.flush()
            return code
        }
    }

    /// Blocks until this node's disks are mounted. The guard can't start earlier, because the state directory
    /// determines which Postgres program it runs. Nothing is logged here, because the agent reports the
    /// missing disk.
    private static func awaitDisks(_ asked: AgentArguments) {
        while case .ok(let configuration, _) = Configuration.read(sources(asked)),
            DiskMountCheck(configuration, file: asked.path).missing() != nil
        {
            Deadline.pause(DiskWait.interval)
        }
    }

    /// Replaces this process with the guard or the proxy, using the same configuration as the agent. The
    /// systemd units of those two programs start them this way.
    ///
    /// - Returns: an exit code. The function returns only if the exec failed, or if the program is switched
    ///   off on this node.
    private static func become(
        _ asked: AgentArguments, _ choose: (Configuration) throws -> Sidecar?
    ) -> Int32 {
        configured(by: sources(asked)) { configuration, _ in
            do {
                if let sidecar = try choose(configuration) { throw try sidecar.takeOver() }
                let status =
                    configuration.isReleased
                    ? "switched off, because this node is released from Matriarch"
                    : "switched off by the settings proxy_port and proxy_readonly_port"
                Systemd.notify("READY=1\nSTATUS=\(status)")
                return notWantedExit
            } catch {
                StandardOutput.writeToStandardError("matriarchd: \(error)\n")
                return configurationExit
            }
        }
    }

    /// The exit code EX_UNAVAILABLE, for a guard or proxy that is switched off on this node. Their systemd
    /// units treat this code as success, and do not restart the program.
    private static let notWantedExit: Int32 = 69

    private static func refuse(_ errors: [ConfigurationError]) -> Int32 {
        for error in errors { StandardOutput.writeToStandardError("matriarchd: \(error)\n") }
        return configurationExit
    }

    private static func output(_ text: String) -> Int32 {
        StandardOutput.write(text)
        return 0
    }
}

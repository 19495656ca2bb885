import Config
import Consensus
import Control
import FoundationEssentials
import Glibc
import Migration
import Platform
import Supervision

/// Implements `matriarchd --release`, which releases this node from Matriarch's control while no agent is
/// running. It takes the cluster's state from the node's state files.
///
/// The program exits with 75 if an agent is running. If the cluster has not committed a release and `--yes`
/// is not given, the program prints what it would do and exits with 64.
struct ReleaseProgram {
    let configuration: Configuration
    let modifiers: Set<AgentArguments.Modifier>

    func run() -> ExitCode {
        do { return try lockAndRelease() } catch let held as FileLock.AlreadyLockedError {
            StandardOutput.writeToStandardError(
                "matriarchd: a running agent is using the state directory (\(held))\n")
            return .tryAgain
        } catch {
            StandardOutput.writeToStandardError("matriarchd: \(error)\n")
            return .refused
        }
    }

    private func lockAndRelease() throws -> ExitCode {
        let directory = configuration.stateDirectory
        // The release must run as the owner of the directories. If root ran it, Postgres could not read the
        // new files.
        let owners = [directory, configuration.dataDirectory].compactMap { try? Files.owner(of: $0).uid }
        let isShutOut = access(directory, R_OK) != 0 && errno == EACCES
        guard geteuid() != 0, !isShutOut, owners.allSatisfy({ $0 == geteuid() }) else {
            StandardOutput.writeToStandardError(
                "matriarchd: run `matriarch release` as root or as the owner of \(directory)\n")
            return .notPermitted
        }
        let lock = Files.isDirectory(directory) ? try Files.lock(directory + "/lock") : nil
        return try withExtendedLifetime(lock) { try release() }
    }

    private func release() throws -> ExitCode {
        let (release, isCheck) = (NodeRelease(configuration: configuration), modifiers.contains(.check))
        if configuration.isReleased {
            guard isCheck else { return output(try release.finish()) }
            let isDone = try ReleaseMarkerFile.read(configuration)?.document == nil
            let rest =
                " already, but its conversion to plain Postgres is not finished yet. To finish it, run "
                + "`matriarch release` on this node without --dry-run"
            return output(["\(configuration.nodeName) is released" + (isDone ? "" : rest)])
        }
        let state = try loadState()
        guard let document = state.hard.committed?.document else {
            throw StartError("this node has never been in a cluster: there is nothing to release")
        }
        let plan = try plan(release, document, state)
        if isCheck { return output(plan) }
        guard document.isReleased || modifiers.contains(.yes) else {
            _ = output(plan)
            StandardOutput.writeToStandardError("matriarchd: nothing was changed: add --yes to confirm\n")
            return .usage
        }
        try release.begin(document)
        return output(try release.finish())
    }

    private func plan(_ release: NodeRelease, _ document: ClusterDocument, _ state: DurableState) throws
        -> [String]
    {
        guard let member = release.member(of: document) else {
            return [
                "\(configuration.nodeName) has no data, so `matriarch release` only stops matriarchd "
                    + "on that node"
            ]
        }
        if let parent = configuration.postgresInstance.postmasterParent, parent != release.guardProcess?.pid {
            throw StartError(
                "a Postgres server that Matriarch did not start is running in "
                    + "\(configuration.dataDirectory). Stop that server, then run this command again"
            )
        }
        let warnings = document.isReleased ? [] : try ManualReleaseCheck(member, state).check()
        return try ["\(configuration.nodeName) becomes \(member.role)"]
            + DataDirectoryRelease(member).preview()
            + warnings
    }

    private func loadState() throws -> DurableState {
        let directory = configuration.stateDirectory
        guard !configuration.stateSlots.isEmpty else {
            throw StartError("there is no agent state in \(directory), so there is nothing to release")
        }
        var file = TwoSlotFile(directory: directory)
        guard case .loaded(let bytes, _, _) = try file.load() else {
            throw StartError("the state in \(directory) is damaged, so this node's role is not known")
        }
        let state: DurableState
        do { state = try JSONDecoder().decode(DurableState.self, from: Data(bytes)) } catch {
            let why = DecodingFailure.explanation(of: error)
            throw StartError("the state in \(directory) can't be read by this matriarchd: \(why)")
        }
        guard state.member.name == configuration.nodeName else {
            throw StartError(
                "the state in \(directory) belongs to node_name = '\(state.member)', but this node is "
                    + "'\(configuration.nodeName)'"
            )
        }
        return state
    }

    private func output(_ lines: [String]) -> ExitCode {
        StandardOutput.write(lines.map { $0 + "\n" }.joined())
        return .done
    }
}

import Backup
import Control
import Postgres
import Supervision

/// The parsed and validated arguments of `matriarch restore`.
struct RestoreRequest {
    typealias Problem = RepositoryArguments.BackupArgumentError

    let target: RestoreTarget
    /// The time zone that was assumed for a `--to-time` value that names no zone; nil otherwise.
    private(set) var assumedZone: String?
    /// The directory and port of the separate Postgres instance to restore into. It is nil with
    /// `--new-cluster`.
    let copy: (directory: String, port: UInt16)?
    /// The backup repository that `--repository` names, or nil to use the running cluster's own repository.
    let repository: BackupRepository?
    /// The PostgreSQL major version that `--major` gives, or nil to use the version that the cluster ran at
    /// the recovery target.
    let major: Int?

    var targetFlag: String {
        switch target {
        case .time(let time): "--to-time '\(time)'"
        case .position(let lsn): "--to-lsn \(lsn)"
        case .latest: "--latest"
        }
    }

    init(_ invocation: Invocation) throws(Problem) {
        guard [Flag.toTime, .toLsn, .latest].count(where: invocation.has) == 1 else {
            throw Problem(description: "restore: give one of --to-time, --to-lsn and --latest")
        }
        if let text = invocation[.toTime] {
            let read: (time: RestoreTime, assumedZone: String?)
            do { read = try RestoreTime.read(text) } catch {
                throw Problem(description: "--to-time \(error)")
            }
            (target, assumedZone) = (.time(read.time), read.assumedZone)
        } else if let text = invocation[.toLsn] {
            guard let lsn = LSN(text) else {
                throw Problem(description: "--to-lsn '\(text)': must be a WAL position such as 0/5000148")
            }
            target = .position(lsn)
        } else {
            target = .latest
        }
        major = invocation[.major].flatMap { Int($0) }
        if let text = invocation[.major], !(10...99).contains(major ?? 0) {
            throw Problem(description: "--major '\(text)': must be a major version of PostgreSQL, such as 15")
        }
        if invocation[.binDirectory]?.hasPrefix("/") == false {
            throw Problem(description: "--bin-directory must be an absolute path")
        }
        copy = try Self.copy(invocation)
        if !invocation.has(.repository),
            let flag = CommandTable.repositoryFlags.first(where: { invocation.has($0.id) })
        {
            throw Problem(description: "--\(flag.name) needs --repository")
        }
        if invocation.has(.from), invocation.has(.repository) {
            throw Problem(description: "--from and --repository can't be used together")
        }
        repository =
            invocation.has(.repository) ? try RepositoryArguments(invocation: invocation).repository() : nil
    }

    private static func copy(_ invocation: Invocation) throws(Problem) -> (directory: String, port: UInt16)? {
        if invocation.has(.newCluster) {
            if let flag = [Flag.directory, .port].first(where: invocation.has) {
                throw Problem(
                    description:
                        "--\(flag) can't be used with --new-cluster, which takes this value "
                        + "from the settings file"
                )
            }
            guard invocation.has(.repository) else {
                throw Problem(
                    description:
                        "--new-cluster needs --repository, because a new cluster does not know where "
                        + "the backups are"
                )
            }
            return nil
        }
        guard let directory = invocation[.directory], let text = invocation[.port] else {
            throw Problem(description: "restore: give --directory and --port, or --new-cluster")
        }
        guard let port = UInt16(text), port >= 1024 else {
            throw Problem(description: "--port '\(text)': must be a number from 1024 to 65535")
        }
        return (directory, port)
    }
}

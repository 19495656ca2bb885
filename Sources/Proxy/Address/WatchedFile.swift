internal import Glibc
internal import Platform

/// Caches the parsed contents of a file that the agent writes to the runtime directory. Each access checks
/// whether the file has changed, and if so reads it again.
struct WatchedFile<Value> {
    private static var mostBytes: Int { 1 << 20 }

    let path: String
    private let parse: (String) throws(Failure) -> Value
    private var known: (stamp: [Int], value: Result<Value, Failure>)?

    init(_ path: String, _ parse: @escaping (String) throws(Failure) -> Value) {
        (self.path, self.parse) = (path, parse)
    }

    mutating func value() throws(Failure) -> Value {
        var status = stat()
        guard stat(path, &status) == 0 else {
            throw Failure(SystemError(call: "stat", code: errno).reason)
        }
        let stamp = [
            Int(truncatingIfNeeded: status.st_ino), status.st_size, status.st_ctim.tv_sec,
            status.st_ctim.tv_nsec,
        ]
        if let known, known.stamp == stamp { return try known.value.get() }
        let text: String
        do {
            text = try Files.readText(path, limit: Self.mostBytes)
        } catch {
            throw Failure(error.reason)
        }
        let value = Result { () throws(Failure) in try parse(text) }
        known = (stamp, value)
        return try value.get()
    }
}

extension Cluster {
    /// Has each node run pgBackRest through a shell script that begins with these lines.
    public func wrapPgBackRest(_ program: String, in lines: String) throws {
        let path = directory + "/pgbackrest"
        try machine.write("#!/bin/sh\n\(lines)\nexec \(program) \"$@\"\n", to: path, mode: 0o755)
        for node in nodes { try node.configure(["pgbackrest_program": path]) }
    }
}

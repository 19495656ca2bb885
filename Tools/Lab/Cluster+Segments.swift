extension Cluster {
    /// Makes the cluster begin with WAL segments of 1 MB. Call it before the nodes start.
    public func useSmallSegments() throws {
        let bin = directory + "/small-segments"
        let script = #"""
            mkdir -m 755 "$0" && ln -s "$1"/* "$0" && rm "$0/initdb"
            printf '#!/bin/sh\nexec %s/initdb --wal-segsize=1 "$@"\n' "$1" > "$0/initdb"
            chmod 755 "$0/initdb"
            """#
        try Tool.run(["sh", "-ec", script, bin, nodes[0].postgresBin])
        for node in nodes + spares { try node.configure(["postgres_bin_directory": bin]) }
    }
}

/// One node's matriarch.conf.
public struct NodeConfiguration: Sendable {
    public var settings: [String: String]

    public init(settings: [String: String]) { self.settings = settings }

    init(
        _ options: Cluster.Options, _ node: ClusterNode, in region: String, founders: [String],
        _ secrets: LabSecrets
    ) {
        settings = [
            "cluster_name": options.cluster,
            "node_name": node.name,
            "node_address": node.address,
            "listen_address": node.listenAddress,
            "region": region,
            "data_directory": node.dataDirectory,
            "state_directory": node.stateDirectory,
            "runtime_directory": node.runtimeDirectory,
            "postgres_bin_directory": node.postgresBin,
            "cluster_secret_file": secrets.clusterSecretFile,
            "operator_password_file": secrets.operatorPasswordFile,
            "replication_password_file": secrets.replicationPasswordFile,
        ]
        settings["pgbackrest_program"] = node.installation.machine.unpackedPgBackRest
        let others = founders.filter { $0 != node.address }
        if !others.isEmpty { settings["peers"] = others.joined(separator: ", ") }
        // Nodes of other regions only join: a cluster is bootstrapped in one region.
        let home = options.regions.first ?? region
        if !others.isEmpty, founders.contains(node.address), region == home {
            let elsewhere = options.regions.prefix(founders.count).count { $0 != home }
            settings["bootstrap_expect"] = String(founders.count - elsewhere)
        }
        settings.merge(options.settings) { _, given in given }
    }

    public var text: String {
        let lines = settings.sorted { $0.key < $1.key }.map { key, value in
            let quoted = value.split(separator: "'", omittingEmptySubsequences: false).joined(separator: "''")
            return "\(key) = '\(quoted)'"
        }
        return lines.joined(separator: "\n") + "\n"
    }
}

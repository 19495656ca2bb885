import Config
import Supervision

/// What keeps this node's proxy from telling Postgres where a client comes from, for `matriarch doctor`.
enum ProxyFindings {
    static func of(_ configuration: Configuration, _ security: Security?) -> [Finding] {
        guard security?.needsClientAddress == true else { return [] }
        if configuration.peerProxyPort == 0 {
            guard configuration.nodeKind == .data else { return [] }
            return [
                Finding(
                    .alarm, "access",
                    "the proxy is turned off, and the access rules need it: while this member is the "
                        + "primary or serves reads, the other nodes refuse their clients",
                    remedy: "there: set proxy_port, and restart the agent")
            ]
        }
        guard configuration.proxyPoolerPort != 0 else { return [] }
        return [
            Finding(
                .warning, "access",
                "the clients of the pooler count as 127.0.0.1 in the access rules, wherever they come from",
                remedy: "let the firewall or the pooler's own rules decide who may reach it")
        ]
    }
}

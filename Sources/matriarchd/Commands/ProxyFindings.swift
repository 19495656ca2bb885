import Config
import Postgres
import Supervision

/// Produces the findings of `matriarch doctor` about the configuration of this node's proxy.
enum ProxyFindings {
    static func of(_ configuration: Configuration, _ security: SecurityConfiguration?) -> [DiagnosticFinding]
    {
        ofAddresses(configuration, security) + ofClearText(configuration, security)
    }

    private static func ofClearText(_ configuration: Configuration, _ security: SecurityConfiguration?)
        -> [DiagnosticFinding]
    {
        guard configuration.nodeKind == .proxy, security?.access?.allowsClearText ?? true else { return [] }
        return [
            .advice(
                "access",
                "the proxy adds no encryption when it forwards a client to another node. Without TLS, even "
                    + "a client on localhost or the Unix socket sends clear text over the network",
                remedy: "with tls=on, connect over TCP with sslmode=require or stricter, and write hostssl "
                    + "in the access rules")
        ]
    }

    /// Reports settings that keep the proxy from passing clients' real addresses to Postgres, if the access
    /// rules depend on those addresses.
    private static func ofAddresses(_ configuration: Configuration, _ security: SecurityConfiguration?)
        -> [DiagnosticFinding]
    {
        guard security?.needsClientAddress == true else { return [] }
        if configuration.peerProxyPort == 0 {
            guard configuration.nodeKind == .data else { return [] }
            return [
                DiagnosticFinding(
                    .alarm, "access",
                    "this member's proxy is turned off, so clients can't reach its Postgres "
                        + "through other nodes. The access rules need each client's address, and "
                        + "only the member's own proxy can pass that address to Postgres",
                    remedy: "set proxy_port on \(configuration.nodeName), and restart its agent")
            ]
        }
        guard configuration.proxyPoolerPort != 0 else { return [] }
        return [
            DiagnosticFinding(
                .warning, "access",
                "the access rules see all clients of the pooler as 127.0.0.1, whatever their real address is",
                remedy: "restrict access to the pooler with a firewall or with the pooler's own rules")
        ]
    }
}

import Config
import Control
import Supervision

/// Implements `matriarch url`, which prints the URL that an application uses to connect to the cluster.
struct URLCommand: Subcommand {
    let conversation: AgentClient
    let configuration: Configuration

    func run() -> ExitCode {
        guard let format = URLFormat.chosen(by: invocation),
            let named = ConnectionURL.hosts(namedBy: invocation)
        else { return .usage }
        guard named.isEmpty || invocation[.region] == nil else {
            return fail(
                .usage,
                "--region and --host can't be used together. Use --region to list that region's "
                    + "members first in the URL, or --host to list only the hosts that you give"
            )
        }
        var poller = StatusPoller(conversation)
        guard let report = poller.poll() else { return poller.code }
        guard !report.members.isEmpty else {
            let reason = report.reason ?? "see `matriarch doctor`"
            return fail(.tryAgain, "there is no cluster yet: \(reason)")
        }
        let isReadOnly = invocation.has(.readonly)
        let port = isReadOnly ? configuration.proxyReadonlyPort : configuration.proxyPort
        guard port != 0 else {
            let key = isReadOnly ? "proxy_readonly_port" : "proxy_port"
            return fail(
                .refused,
                "\(key) is 0 on this node, which disables the port; set \(key), or run this "
                    + "command on another node"
            )
        }
        let region = invocation[.region]
        if let region, !report.members.contains(where: { $0.region == region }) {
            let known = Set(report.members.map(\.region)).sorted().joined(separator: ", ")
            return fail(.refused, "no member is in region \(region); the regions are: \(known)")
        }
        let url = ConnectionURL(
            hosts: named.isEmpty ? ConnectionURL.hosts(report, nearTo: region) : named, port: port,
            user: invocation[.user] ?? configuration.operatorRole,
            database: invocation[.database] ?? "postgres", timeout: configuration.loginTime,
            isPooled: !isReadOnly && configuration.proxyPoolerPort != 0)
        let text = url.text(format)
        succeed(CommandJSONResult.url(text), lines: [text])
        if let advice = url.advice(format) { warn(advice) }
        return .done
    }
}

internal import Platform
package import Supervision

/// Writes our own pg_hba and pg_ident, in place of the data directory's (docs/internals/access.md).
package struct AccessRules {
    private static let map = "matriarch"
    /// The operator's maps must not add to these.
    package static let ownMaps = [map, "members"]

    static let heading = "# Written by matriarchd; changes are lost."
    static let nameHeading = "# A member's addresses are those of "
    private static let aliasHeading =
        "# The cluster's rules for clients of the proxy, by the alias of their address."
    private static let aliasNote =
        "# An alias is the address that Postgres sees for such a client. It stands for the client's network."
    private static let unaliasedHeading =
        "# These members have not yet confirmed the change to access rules that depend on client addresses.\n"
        + "# Their proxies may not tell Postgres where a client comes from, so their clients are refused."
    private static let failureNote =
        "# FAULT: the cluster's access rules are left out of this file. For help, run `matriarch doctor`."
    package static let rulesHeading = "# The cluster's rules. What no line allows is refused."
    private static let failureHeading = "# No client may log in: "

    /// The proxy looks at the file of classes for each client. In this time it has connected for those that
    /// came before a change.
    private static let proxyDelay = Duration.milliseconds(100)

    package static func hbaFile(_ instance: PostgresInstance) -> String {
        instance.data("matriarch_hba.conf")
    }
    package static func identFile(_ instance: PostgresInstance) -> String {
        instance.data("matriarch_ident.conf")
    }
    /// This marker exists from before a change of the operator's rules until Postgres has loaded it.
    private static func pendingMarker(_ instance: PostgresInstance) -> String {
        instance.runtimeDirectory + "/access-pending"
    }

    private let configuration: ManagedConfiguration
    private let instance: PostgresInstance
    private let isRunning: Bool
    /// The present pg_hba.
    private let present: String
    /// Nil without rules.
    private var client: ClientRules?
    /// Nil where Postgres need not know where clients come from.
    private var classes: ClientClasses?
    /// Why the rules are left out.
    private var failure: String?
    private var own: OwnNetworks
    /// The members' addresses that are host names. `configuration` has their numeric addresses instead.
    private let memberNames: [String]

    /// - Parameter named: the addresses of host names that are not to be looked up again.
    private init(
        _ configuration: ManagedConfiguration, _ instance: PostgresInstance, named: HostAddresses.Table = [:]
    ) throws {
        var configuration = configuration
        if configuration.isBorrowing, let stored = StoredSuperusers.names(in: instance).first {
            configuration.credentials.adminRole = stored
        }
        for name in configuration.credentials.roles where name.contains(where: { $0 == "\"" || $0.isNewline })
        {
            throw PostgresError.refused(
                "writing pg_hba", "the role name '\(name)' contains a quote or a line break")
        }
        // For a name in pg_hba, Postgres would look up each client's address before it compares the role.
        var own = configuration.security?.access == nil ? OwnNetworks() : try OwnNetworks.read()
        own.named = named
        own.resolve(members: configuration.memberAddresses)
        memberNames = configuration.memberAddresses.filter { own.numeric($0) != [$0] }
        configuration.memberAddresses = configuration.memberAddresses.flatMap(own.numeric)
        configuration.unaliasedAddresses = configuration.unaliasedAddresses.flatMap(own.numeric)
        (self.configuration, self.instance, self.own) = (configuration, instance, own)
        isRunning = Postmaster.find(instance) != nil
        present = (try? Files.readText(Self.hbaFile(instance))) ?? ""
        guard let security = configuration.security, let policy = security.access else { return }
        // Rules that failed are tried again at a start, and in a new revision.
        if isRunning, present.contains(revisionLine + "\n") { failure = Self.reason(in: present) }
        if failure == nil { take(policy) }
        guard failure != nil else { return }
        // Postgres would not start with such rules, and a reload would keep the former ones.
        client = ClientRules()
        classes = security.needsClientAddress ? try makeClasses([]) : nil
    }

    private func makeClasses(_ rules: [HBARule]) throws(AccessError) -> ClientClasses {
        var classes = try ClientClasses(rules, own)
        classes.loopback = LoopbackClasses(classes, rules, own, configuration)
        return classes
    }

    private var revisionLine: String { "# Tried in revision \(configuration.security?.revision ?? 0)." }

    private mutating func take(_ policy: AccessPolicy) {
        do throws(AccessError) {
            let rules = try ClientRules(policy)
            try rules.check(on: instance.version)
            // Rules that could not be tried are taken.
            if !isRunning || !isWritten(rules) { _ = try TrialServer(instance).obstacle(toLoading: rules) }
            if configuration.security?.needsClientAddress == true {
                own.resolve(rules.rules)
                own.resolve(members: configuration.membersWithoutData.values)
                classes = try makeClasses(rules.rules)
            }
            client = rules
        } catch { failure = "Postgres can't load \(error)" }
    }

    private func isWritten(_ rules: ClientRules) -> Bool {
        let ident = (try? Files.readText(Self.identFile(instance))) ?? ""
        return present.hasSuffix(Self.text([Self.rulesHeading] + rules.hbaLines))
            && ident.hasSuffix(Self.text(rules.identLines))
    }

    // MARK: writing

    /// Writes both files. After the reload, `finish` must follow.
    ///
    /// - Returns: whether Postgres must reload them.
    package static func write(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) throws
        -> Bool
    {
        try AccessRules(configuration, instance).write()
    }

    private func write() throws -> Bool {
        let inUse = Self.classesInUse(instance) ?? ClientClasses.blank
        var former: [String] = []
        if !isRunning {
            try writeClasses()
        } else if classes != nil, inUse == ClientClasses.blank {
            // The present rules name no address, so they treat the aliases rightly.
            if try writeClasses() { Deadline.pause(Self.proxyDelay) }
        } else if let classes, inUse != classes.text + classes.loopback.text, failure == nil {
            let section = present.firstRange(of: Self.aliasHeading).map { present[$0.lowerBound...] } ?? ""
            // If somebody has damaged the file, the former aliases are refused.
            former = classes.formerLines(of: inUse, in: (try? HBARule.all(in: String(section))) ?? [])
        }
        let isChanged = try writeFiles(former: former)
        HostAddresses.noteWritten(own.named, for: instance)
        return isChanged || Files.exists(Self.pendingMarker(instance))
    }

    private func writeFiles(former: [String]) throws -> Bool {
        let login = ReplicationLogin(configuration, instance)
        let names =
            Self.identText(configuration) + login.identLines + Self.text(client?.identLines ?? [])
        let heading = ([Self.heading] + memberNames.map { Self.nameHeading + $0 }).joined(separator: "\n")
        let rules = heading + hbaText(login, former: former).dropFirst(Self.heading.count)
        let isSame = rules == present && names == (try? Files.readText(Self.identFile(instance)))
        if !isSame, client != nil || present.contains(Self.rulesHeading) {
            try Files.replace(Self.pendingMarker(instance), "")
        }
        let ident = try Files.replaceIfDifferent(Self.identFile(instance), names)
        return try Files.replaceIfDifferent(Self.hbaFile(instance), rules) || ident
    }

    /// - Returns: whether the proxy's files changed.
    @discardableResult
    private func writeClasses() throws -> Bool {
        // Without this file a proxy member's local clients get the ordinary aliases, so it comes first.
        let local = try Files.replaceIfDifferent(LoopbackClasses.file(instance), classes?.loopback.text ?? "")
        let text = classes?.text ?? ClientClasses.blank
        return try Files.replaceIfDifferent(ClientClasses.file(instance), text) || local
    }

    private static func classesInUse(_ instance: PostgresInstance) -> String? {
        let local = (try? Files.readText(LoopbackClasses.file(instance))) ?? ""
        return (try? Files.readText(ClientClasses.file(instance))).map { $0 + local }
    }

    /// - Returns: whether Postgres must reload its files.
    private func retireClasses() throws -> Bool {
        if try writeClasses(), classes != nil { Deadline.pause(Self.proxyDelay) }
        return try writeFiles(former: [])
    }

    /// Ends a change once Postgres has loaded the files: the proxy gets the new classes, and the lines for
    /// the former ones go.
    static func finish(_ configuration: ManagedConfiguration, in context: OperationContext) throws {
        let instance = context.instance
        if Files.exists(pendingMarker(instance)) || classesInUse(instance) != ClientClasses.blank {
            let named = HostAddresses.lastWritten(for: instance)
            let retire = { try AccessRules(configuration, instance, named: named).retireClasses() }
            if try SpareLogin.excluded(during: retire) {
                _ = try context.openSession().query("select pg_reload_conf()", until: context.deadline)
                // The postmaster has handled the signal before it accepts the second session after it.
                _ = try context.openSession()
                try SettingsReload(context: context).checkFiles(try context.openSession())
            }
            if Files.exists(pendingMarker(instance)) { try Files.removeDurably(pendingMarker(instance)) }
        }
        let failure = failure(in: try Files.readText(hbaFile(instance)))
        context.note(failure, ifNewAbout: "access")
    }

    // MARK: the text

    private func hbaText(_ login: ReplicationLogin, former: [String]) -> String {
        guard let client else { return Self.hbaText(configuration, login) }
        let admin = Self.quoted(configuration.credentials.adminRole)
        let replication = Self.quoted(configuration.credentials.replicationRole)
        var lines = [
            Self.heading,
            "# Rules for the roles that Matriarch's agents use. The cluster's rules don't apply to them.",
            "local  all,replication  \(admin)  peer map=\(Self.map)",
            "host  all,replication  \(admin)  all  reject",
            "local  all  \(replication)  scram-sha-256",
            "local  replication  \(replication)  reject",
            "host  all,replication  \(replication)  \(ClientClasses.range)  reject",
        ]
        lines += Self.memberLines(configuration, login)
        if configuration.isBorrowing { lines = Self.borrowedLines(configuration, login) }
        if let failure { lines += [Self.failureNote, Self.failureHeading + failure + ".", revisionLine] }
        let unaliased = Self.sources(configuration.unaliasedAddresses)
        if !unaliased.isEmpty {
            lines += [Self.unaliasedHeading] + unaliased.map { "host  all,replication  all  \($0)  reject" }
        }
        if let classes {
            lines += [Self.aliasHeading, Self.aliasNote]
            lines += former + classes.loopback.hbaLines + classes.hbaLines
        }
        return Self.text(lines + [Self.rulesHeading] + client.hbaLines)
    }

    /// The file of a cluster without rules. Passwords over the network by SCRAM only, never by trust: a proxy
    /// in front hides where a client comes from.
    static func hbaText(_ configuration: ManagedConfiguration, _ login: ReplicationLogin) -> String {
        let admin = quoted(configuration.credentials.adminRole)
        let peers =
            [
                heading,
                "# The agent's own role logs in only over the Unix socket, by peer authentication.",
                "local  all,replication  \(admin)  peer map=\(map)",
            ] + peerOperator(configuration).map { "local  all  \($0)  peer map=\(map)" }
        let own =
            peers + [
                "local  all  all  scram-sha-256",
                "local  replication  all  reject",
                "host  all,replication  \(admin)  all  reject",
                "# Over the network, only members may use the replication role (for WAL and pg_rewind).",
            ]
        let others = [
            "host  replication  all  all  reject", "# People and applications.",
            "host  all  all  all  scram-sha-256",
        ]
        guard configuration.isBorrowing else { return text(own + memberLines(configuration, login) + others) }
        return text(borrowedLines(configuration, login) + ["local  all  all  scram-sha-256"] + others)
    }

    /// The agents of a standby cluster use roles of the source, which people and applications use too.
    private static func borrowedLines(_ configuration: ManagedConfiguration, _ login: ReplicationLogin)
        -> [String]
    {
        let role = quoted(configuration.credentials.replicationRole)
        let hasPassword = !configuration.credentials.replicationPassword.isEmpty
        return [
            heading,
            "local  all,replication  \(quoted(configuration.credentials.adminRole))  peer map=\(map)",
        ]
            + sources(configuration.memberAddresses).map { source in
                // Another site on this machine comes from the same address, and has no certificate of ours.
                let isShared = source == "127.0.0.1/32" && login.method == "cert" && hasPassword
                return "\(login.kind)  replication  \(role)  \(source)  \(isShared ? "md5" : login.method)"
            }
    }

    private static func memberLines(_ configuration: ManagedConfiguration, _ login: ReplicationLogin)
        -> [String]
    {
        let role = quoted(configuration.credentials.replicationRole)
        let members = sources(configuration.memberAddresses)
        return members.map { "\(login.kind)  all,replication  \(role)  \($0)  \(login.method)" }
            + ["host  all,replication  \(role)  all  reject"]
    }

    /// The operator's role in quotes, if it logs in by peer.
    private static func peerOperator(_ configuration: ManagedConfiguration) -> [String] {
        let isPeer = configuration.hasPeerOperator && configuration.security?.access == nil
        return isPeer ? [quoted(configuration.credentials.operatorRole)] : []
    }

    /// The agent's role comes first, for `adminRole(of:)`.
    private static func identText(_ configuration: ManagedConfiguration) -> String {
        let user = quoted(OwnUser.name)
        let operators = peerOperator(configuration).flatMap {
            ["\(map)  \(user)  \($0)", "\(map)  root  \($0)"]
        }
        return text([heading, "\(map)  \(user)  \(quoted(configuration.credentials.adminRole))"] + operators)
    }

    package static func text(_ lines: [String]) -> String { lines.map { $0 + "\n" }.joined() }

    // MARK: reading

    /// What a generated pg_hba says of rules that it leaves out.
    package static func failure(in hba: String) -> String? {
        reason(in: hba).map { "no client may log in on this member, since \($0)" }
    }

    private static func reason(in hba: String) -> String? {
        hba.split(separator: "\n").first { $0.hasPrefix(failureHeading) }
            .map { String($0.dropFirst(failureHeading.count).dropLast()) }
    }

    /// The role that this data directory knows us by; nil before it was ever configured.
    static func adminRole(of instance: PostgresInstance) -> String? {
        guard let text = try? Files.readText(identFile(instance)) else { return nil }
        for line in text.split(separator: "\n") where line.hasPrefix(map) {
            let parts = line.split(separator: "\"")
            if parts.count == 4 { return String(parts[3]) }
        }
        return nil
    }

    /// Members' addresses as pg_hba writes them, in order and each once.
    package static func sources(_ addresses: [String]) -> [String] {
        var sources: Set<String> = []
        for address in addresses {
            if address.contains(":") {
                sources.insert("\(address)/128")
            } else if address.split(separator: ".").count == 4,
                address.allSatisfy({ $0.isNumber || $0 == "." })
            {
                sources.insert("\(address)/32")
                // From one loopback address to another the kernel takes 127.0.0.1 as the source.
                if address.hasPrefix("127.") { sources.insert("127.0.0.1/32") }
            } else {
                sources.insert(quoted(address))
            }
        }
        return sources.sorted()
    }

    private static func quoted(_ name: String) -> String { "\"\(name)\"" }
}

extension Credentials {
    var roles: [String] { [operatorRole, adminRole, replicationRole] }
}

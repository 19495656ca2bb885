internal import Platform
package import Supervision

/// Generates the pg_hba.conf and pg_ident.conf files that Postgres reads instead of the standard files in the
/// data directory (docs/internals/access.md).
///
/// This type also writes the proxy's class files. A *class* is a range of client addresses that the rules
/// distinguish, and its *alias* is the loopback address from which the proxy connects to Postgres for those
/// clients (see `ClientAddressClasses`).
package struct AccessFileGenerator {
    private static let map = "matriarch"
    /// The names of the user name maps that the agent defines. The operator's maps must not use these names,
    /// because they would add entries to the agent's maps.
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

    /// How long the agent waits after it changes the proxy's class files. The proxy checks the files for
    /// every new client. The delay lets the proxy finish connecting the clients that it classified before the
    /// change.
    private static let proxyDelay = Duration.milliseconds(100)

    package static func hbaFile(_ instance: PostgresInstance) -> String {
        instance.data("matriarch_hba.conf")
    }
    package static func identFile(_ instance: PostgresInstance) -> String {
        instance.data("matriarch_ident.conf")
    }
    /// Returns the path of a marker file that is created before the operator's rules change, and removed once
    /// Postgres has loaded the change. The marker makes a restarted agent finish the reload.
    private static func pendingMarker(_ instance: PostgresInstance) -> String {
        instance.runtimeDirectory + "/access-pending"
    }

    private let configuration: ManagedConfiguration
    private let instance: PostgresInstance
    private let isRunning: Bool
    /// The current contents of the generated pg_hba.conf. It is empty if the file cannot be read.
    private let present: String
    /// The operator's parsed rules. It is nil if the operator has set no rules.
    private var client: ParsedAccessRules?
    /// The classes of client addresses. It is nil if Postgres does not need to know clients' addresses.
    private var classes: ClientAddressClasses?
    /// The reason why the operator's rules are left out of the generated file. It is nil if the rules are
    /// valid or none are set.
    private var failure: String?
    private var own: ResolvedNetworks
    /// The member addresses that are host names. In `configuration`, these names are replaced by their
    /// numeric addresses.
    private let memberHostNames: [String]

    /// Resolves host names and validates the operator's rules, but writes no generated file.
    ///
    /// - Parameter named: Host names that are already resolved, with their addresses. These names are not
    ///   looked up again.
    private init(
        _ configuration: ManagedConfiguration, _ instance: PostgresInstance,
        named: HostAddressCache.AddressesByHostName = [:]
    ) throws {
        var configuration = configuration
        if configuration.isBorrowing, let stored = AuthidFileReader.names(in: instance).first {
            configuration.credentials.adminRole = stored
        }
        for name in configuration.credentials.roles where name.contains(where: { $0 == "\"" || $0.isNewline })
        {
            throw PostgresError.refused(
                "writing pg_hba", "the role name '\(name)' contains a quote or a line break")
        }
        // Members' host names are replaced by numeric addresses. With a host name in pg_hba.conf, Postgres
        // would do a DNS lookup for every client before it even compares the role.
        var own = configuration.security?.access == nil ? ResolvedNetworks() : try ResolvedNetworks.read()
        own.named = named
        own.resolve(members: configuration.memberAddresses)
        memberHostNames = configuration.memberAddresses.filter { own.numeric($0) != [$0] }
        configuration.memberAddresses = configuration.memberAddresses.flatMap(own.numeric)
        configuration.unaliasedAddresses = configuration.unaliasedAddresses.flatMap(own.numeric)
        (self.configuration, self.instance, self.own) = (configuration, instance, own)
        isRunning = Postmaster.find(instance) != nil
        present = (try? Files.readText(Self.hbaFile(instance))) ?? ""
        guard let security = configuration.security, let policy = security.access else { return }
        // Rules that failed to load are retried only when Postgres starts, or when the cluster's security
        // settings get a new revision.
        if isRunning, present.contains(revisionLine + "\n") { failure = Self.reason(in: present) }
        if failure == nil { loadPolicy(policy) }
        guard failure != nil else { return }
        // Invalid rules are replaced by an empty list, which refuses all clients. With the invalid rules
        // Postgres would fail to start, and a reload would keep the previous rules in effect.
        client = ParsedAccessRules()
        classes = security.needsClientAddress ? try makeClasses([]) : nil
    }

    private func makeClasses(_ rules: [HBARule]) throws(AccessError) -> ClientAddressClasses {
        var classes = try ClientAddressClasses(rules, own)
        classes.loopback = LocalClientAliases(classes, rules, own, configuration)
        return classes
    }

    private var revisionLine: String { "# Tried in revision \(configuration.security?.revision ?? 0)." }

    private mutating func loadPolicy(_ policy: AccessPolicy) {
        do throws(AccessError) {
            let rules = try ParsedAccessRules(policy)
            try rules.check(on: instance.version)
            // If the trial server (a temporary Postgres that validates the rules) cannot run, the rules are
            // accepted untested.
            if !isRunning || !isWritten(rules) { _ = try TrialServer(instance).obstacle(toLoading: rules) }
            if configuration.security?.needsClientAddress == true {
                own.resolve(rules.rules)
                own.resolve(members: configuration.membersWithoutData.values)
                classes = try makeClasses(rules.rules)
            }
            client = rules
        } catch { failure = "Postgres can't load \(error)" }
    }

    private func isWritten(_ rules: ParsedAccessRules) -> Bool {
        let ident = (try? Files.readText(Self.identFile(instance))) ?? ""
        return present.hasSuffix(Self.text([Self.rulesHeading] + rules.hbaLines))
            && ident.hasSuffix(Self.text(rules.identLines))
    }

    // MARK: Writing the files

    /// Writes the generated pg_hba.conf and pg_ident.conf. The caller must call `finish` after Postgres has
    /// reloaded them.
    ///
    /// - Returns: Whether Postgres must reload the files.
    package static func write(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) throws
        -> Bool
    {
        try AccessFileGenerator(configuration, instance).write()
    }

    private func write() throws -> Bool {
        let inUse = Self.classesInUse(instance) ?? ClientAddressClasses.blank
        var former: [String] = []
        if !isRunning {
            try writeClasses()
        } else if classes != nil, inUse == ClientAddressClasses.blank {
            // The rules now in effect do not depend on addresses, so they handle the new aliases correctly.
            // The proxy can therefore get its classes before the rules change.
            if try writeClasses() { Deadline.pause(Self.proxyDelay) }
        } else if let classes, inUse != classes.text + classes.loopback.text, failure == nil {
            let section = present.firstRange(of: Self.aliasHeading).map { present[$0.lowerBound...] } ?? ""
            // The proxy's old aliases keep their old rules until `finish` runs. If somebody has damaged the
            // file so that it cannot be parsed, the old aliases are rejected instead.
            former = classes.formerLines(of: inUse, in: (try? HBARule.all(in: String(section))) ?? [])
        }
        let isChanged = try writeFiles(former: former)
        HostAddressCache.noteWritten(own.named, for: instance)
        return isChanged || Files.exists(Self.pendingMarker(instance))
    }

    private func writeFiles(former: [String]) throws -> Bool {
        let login = ReplicationLogin(configuration, instance)
        let names =
            Self.identText(configuration) + login.identLines + Self.text(client?.identLines ?? [])
        let heading = ([Self.heading] + memberHostNames.map { Self.nameHeading + $0 }).joined(separator: "\n")
        let rules = heading + hbaText(login, former: former).dropFirst(Self.heading.count)
        let isSame = rules == present && names == (try? Files.readText(Self.identFile(instance)))
        if !isSame, client != nil || present.contains(Self.rulesHeading) {
            try Files.replace(Self.pendingMarker(instance), "")
        }
        let ident = try Files.replaceIfDifferent(Self.identFile(instance), names)
        return try Files.replaceIfDifferent(Self.hbaFile(instance), rules) || ident
    }

    /// Writes the two class files that the proxy reads.
    ///
    /// - Returns: Whether either file changed.
    @discardableResult
    private func writeClasses() throws -> Bool {
        // The file of loopback classes is written first. Without that file, the local clients of a member
        // that has no Postgres would get the ordinary aliases.
        let local = try Files.replaceIfDifferent(
            LocalClientAliases.file(instance), classes?.loopback.text ?? "")
        let text = classes?.text ?? ClientAddressClasses.blank
        return try Files.replaceIfDifferent(ClientAddressClasses.file(instance), text) || local
    }

    private static func classesInUse(_ instance: PostgresInstance) -> String? {
        let local = (try? Files.readText(LocalClientAliases.file(instance))) ?? ""
        return (try? Files.readText(ClientAddressClasses.file(instance))).map { $0 + local }
    }

    /// Gives the proxy the new classes, and then removes the lines for the old aliases from pg_hba.conf.
    ///
    /// - Returns: Whether Postgres must reload its files.
    private func retireClasses() throws -> Bool {
        if try writeClasses(), classes != nil { Deadline.pause(Self.proxyDelay) }
        return try writeFiles(former: [])
    }

    /// Completes a change of rules after Postgres has loaded the files from `write`. The proxy gets the new
    /// classes, and the pg_hba.conf lines for the old aliases are removed.
    static func finish(_ configuration: ManagedConfiguration, in context: OperationContext) throws {
        let instance = context.instance
        if Files.exists(pendingMarker(instance)) || classesInUse(instance) != ClientAddressClasses.blank {
            let named = HostAddressCache.lastWritten(for: instance)
            let retire = { try AccessFileGenerator(configuration, instance, named: named).retireClasses() }
            if try FallbackLogin.withAccessFilesLocked(during: retire) {
                _ = try context.openSession().query("select pg_reload_conf()", until: context.deadline)
                // Opening two sessions waits for the reload: the postmaster handles the reload signal before
                // it accepts the second new session.
                _ = try context.openSession()
                try SettingsReload(context: context).checkFiles(try context.openSession())
            }
            if Files.exists(pendingMarker(instance)) { try Files.removeDurably(pendingMarker(instance)) }
        }
        let failure = failure(in: try Files.readText(hbaFile(instance)))
        context.note(failure, ifNewAbout: "access")
    }

    // MARK: Generating the text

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
            "host  all,replication  \(replication)  \(ClientAddressClasses.range)  reject",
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

    /// Returns the pg_hba.conf for a cluster in which the operator has set no rules. Network clients must
    /// authenticate with SCRAM. `trust` is never used, because the proxy in front of Postgres hides where a
    /// client comes from.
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

    /// Returns the agent's own pg_hba.conf lines for a standby cluster, which replicates from an external
    /// source server. The agents of a standby cluster use the source's roles. People and applications use
    /// those roles too, so these lines reject nothing.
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
                // Another cluster on this machine connects from the same loopback address, but has no
                // certificate from this cluster. That address therefore uses a password.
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

    /// Returns the quoted name of the operator's role if that role logs in by peer authentication, and an
    /// empty array otherwise.
    private static func peerOperator(_ configuration: ManagedConfiguration) -> [String] {
        let isPeer = configuration.hasPeerOperator && configuration.security?.access == nil
        return isPeer ? [quoted(configuration.credentials.operatorRole)] : []
    }

    /// Returns the agent's own lines of pg_ident.conf. The agent's role must come first, because
    /// `adminRole(of:)` reads the first entry.
    private static func identText(_ configuration: ManagedConfiguration) -> String {
        let user = quoted(CurrentUser.name)
        let operators = peerOperator(configuration).flatMap {
            ["\(map)  \(user)  \($0)", "\(map)  root  \($0)"]
        }
        return text([heading, "\(map)  \(user)  \(quoted(configuration.credentials.adminRole))"] + operators)
    }

    package static func text(_ lines: [String]) -> String { lines.map { $0 + "\n" }.joined() }

    // MARK: Reading the generated files

    /// Returns an error message if the generated pg_hba.conf text `hba` records that the operator's rules
    /// were left out. Returns nil otherwise.
    package static func failure(in hba: String) -> String? {
        reason(in: hba).map { "no client may log in on this member, since \($0)" }
    }

    private static func reason(in hba: String) -> String? {
        hba.split(separator: "\n").first { $0.hasPrefix(failureHeading) }
            .map { String($0.dropFirst(failureHeading.count).dropLast()) }
    }

    /// Returns the name of the agent's role, as recorded in the generated pg_ident.conf of this data
    /// directory. Returns nil if the agent has never configured the directory.
    static func adminRole(of instance: PostgresInstance) -> String? {
        guard let text = try? Files.readText(identFile(instance)) else { return nil }
        for line in text.split(separator: "\n") where line.hasPrefix(map) {
            let parts = line.split(separator: "\"")
            if parts.count == 4 { return String(parts[3]) }
        }
        return nil
    }

    /// Converts members' addresses to the syntax of pg_hba.conf. The result is sorted and has no duplicates.
    package static func sources(_ addresses: [String]) -> [String] {
        var sources: Set<String> = []
        for address in addresses {
            if address.contains(":") {
                sources.insert("\(address)/128")
            } else if address.split(separator: ".").count == 4,
                address.allSatisfy({ $0.isNumber || $0 == "." })
            {
                sources.insert("\(address)/32")
                // For a connection to any IPv4 loopback address, the kernel uses 127.0.0.1 as the source.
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

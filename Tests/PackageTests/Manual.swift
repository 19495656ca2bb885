import TestSupport
import Testing

/// The pages on operating, and which of their blocks a test types on real machines.
enum Manual {
    /// By page, the headings whose blocks are typed.
    static let typed = [
        "install": [
            "On each machine", "The secret", "The settings", "Start", "Passwords", "Remove",
        ],
        // Also in Tests/ClusterTests/ManagerTests.swift, against Patroni and repmgr.
        "migrate": [
            "1. Prepare", "Patroni", "repmgr", "3. Adopt the primary", "4. Adopt each standby",
            "5. Afterwards",
        ],
        "backup": [
            "Set backups up", "Take and list backups", "Point-in-time recovery", "Restore the whole cluster",
            "Test a restore",
        ],
        "ansible": ["Set a cluster up", "Patch the cluster"],
        "parameters": ["Set a parameter on all members", "Keep the settings in a file"],
        "readiness": ["Readiness"],
        "services": ["Changing settings"],
        "databases": ["An application", "Other users and databases"],
        "switchover": ["By command", "By signal"],
        "standby-clusters": ["Create one"],
        "sessions": ["Turn it on"],
        "security": ["Who may log in", "TLS", "Rotate the secret and the passwords"],
        // In Tests/PeersTests/CertificateTests.swift.
        "certificates": ["Certificates instead of a secret", "Revoke a certificate"],
        "upgrade": ["Matriarch", "PostgreSQL, a minor version", "PostgreSQL, a major version"],
    ]

    static let docker = SourceTree.root + "/packaging/docker"

    /// What is to be typed below a heading, block by block. Addresses and paths are the test machines'.
    static func blocks(_ page: String, _ heading: String) throws -> [String] {
        try #require(typed[page]?.contains(heading) == true, "enter \(page), '\(heading)' in Manual.typed")
        let found = try ManualPage("docs/operate/\(page).md").blocks.filter {
            $0.heading == heading && $0.excuse == nil
        }
        try #require(!found.isEmpty, "\(page).md has no block below '\(heading)'")
        return found.map {
            $0.text.replacing("10.0.0.", with: "10.77.0.").replacing(
                "/15/", with: "/\(SystemdCluster.postgres)/")
        }
    }
}

@Suite(.tags(.pure)) struct ManualTests {
    /// A reader who copies a line from the manual must be able to trust it.
    @Test func everyBlockOnOperatingIsTypedByATestOrSaysWhyNot() throws {
        for page in try ManualPage.all() where page.path.hasPrefix("docs/operate/") {
            let name = String(page.path.dropFirst("docs/operate/".count).dropLast(".md".count))
            for block in page.blocks where block.excuse == nil {
                #expect(
                    Manual.typed[name]?.contains(block.heading) == true,
                    "\(page.path), '\(block.heading)': type it in a test, or put an excuse above it")
            }
        }
    }
}

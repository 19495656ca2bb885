/// The settings of Postgres whose values only root and the agent's user may see.
public enum SecretSettings {
    public static let placeholder = "(hidden)"

    /// The free texts that Postgres 14 to 19 show only to superusers, and that no ending below covers.
    private static let ofSuperusers: Set = [
        "config_file", "data_directory", "dynamic_library_path", "extension_control_path",
        "extension_destdir", "external_pid_file", "hba_file", "hosts_file", "ident_file", "jit_provider",
        "krb_server_keyfile", "log_directory", "log_filename", "oauth_validator_libraries",
        "output_plugin_libraries", "session_preload_libraries", "shared_preload_libraries", "ssl_ciphers",
        "ssl_dh_params_file", "ssl_ecdh_curve", "ssl_groups", "ssl_tls13_ciphers", "stats_temp_directory",
        "unix_socket_directories",
    ]

    /// A name with a dot belongs to an extension or an application, which may keep anything in it.
    public static func contains(_ name: String) -> Bool {
        let name = name.lowercased()
        return name.contains(".") || name.hasSuffix("_command") || name.hasSuffix("_conninfo")
            || ofSuperusers.contains(name)
    }

    /// One line of Postgres's messages, in English, without the values of these settings. Such lines reach
    /// the status and the events, which everybody can read.
    package static func hidden(in line: some StringProtocol) -> String {
        // By scalars: a quote with an accent after it is another character. A value may hold quotes, so each
        // pattern reaches to the last one.
        let quoted = #/(command|near token) ".*"/#
        let value = #/(parameter "([^"]*)"): .*/#
        return String(line)
            .replacing(value.matchingSemantics(.unicodeScalar)) {
                contains(String($0.2)) ? "\($0.1): \(placeholder)" : String($0.0)
            }
            .replacing(quoted.matchingSemantics(.unicodeScalar)) { "\($0.1) \(placeholder)" }
    }
}

/// Identifies the Postgres settings whose values may be secret, and hides those values in messages. Only root
/// and the agent's system user may see the values.
public enum SecretSettings {
    public static let placeholder = "(hidden)"

    /// The free-text settings that Postgres 14 to 19 show only to superusers. Settings that end in `_command`
    /// or `_conninfo` are not listed, because `contains` recognizes them by their suffix.
    private static let ofSuperusers: Set = [
        "config_file", "data_directory", "dynamic_library_path", "extension_control_path",
        "extension_destdir", "external_pid_file", "hba_file", "hosts_file", "ident_file", "jit_provider",
        "krb_server_keyfile", "log_directory", "log_filename", "oauth_validator_libraries",
        "output_plugin_libraries", "session_preload_libraries", "shared_preload_libraries", "ssl_ciphers",
        "ssl_dh_params_file", "ssl_ecdh_curve", "ssl_groups", "ssl_tls13_ciphers", "stats_temp_directory",
        "unix_socket_directories",
    ]

    /// Whether the value of the setting `name` must be treated as secret. Every name with a dot counts,
    /// because it belongs to an extension or an application, which may store anything in the setting.
    public static func contains(_ name: String) -> Bool {
        let name = name.lowercased()
        return name.contains(".") || name.hasSuffix("_command") || name.hasSuffix("_conninfo")
            || ofSuperusers.contains(name)
    }

    /// Returns one line of an English Postgres message with the values of secret settings replaced by
    /// `placeholder`. Such lines appear in the cluster's status and events, which every user can read.
    package static func hidden(in line: some StringProtocol) -> String {
        // The patterns match Unicode scalars, because Swift would treat a quote followed by a combining
        // accent as a different character. A value may itself contain quotes, so each pattern extends to the
        // last quote.
        let quoted = #/(command|near token) ".*"/#
        let value = #/(parameter "([^"]*)"): .*/#
        return String(line)
            .replacing(value.matchingSemantics(.unicodeScalar)) {
                contains(String($0.2)) ? "\($0.1): \(placeholder)" : String($0.0)
            }
            .replacing(quoted.matchingSemantics(.unicodeScalar)) { "\($0.1) \(placeholder)" }
    }
}

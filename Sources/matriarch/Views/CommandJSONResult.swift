/// The JSON object that `--json` prints for a command whose result consists of a few strings, such as `user
/// create` or `url`. Scripts rely on the names of the keys.
struct CommandJSONResult: Encodable {
    private let fields: [String: String]

    /// Returns the result of a command that has created or dropped the user `name`.
    ///
    /// - Parameter password: The password, if the command generated it. A password that the user supplied is
    ///   never printed.
    static func user(_ name: String, password: String? = nil) -> CommandJSONResult {
        var fields = ["username": name]
        fields["password"] = password
        return CommandJSONResult(fields: fields)
    }

    static func database(_ name: String) -> CommandJSONResult { CommandJSONResult(fields: ["name": name]) }

    /// Returns the result of `matriarch attach`.
    ///
    /// - Parameter name: The name of both the application's role and its database.
    static func attached(app: String, name: String, password: String, url: String) -> CommandJSONResult {
        CommandJSONResult(
            fields: [
                "app": app, "username": name, "password": password, "database": name, "database_url": url,
            ])
    }

    static func detached(app: String, database: String, owner: String) -> CommandJSONResult {
        CommandJSONResult(fields: ["app": app, "database": database, "owner": owner])
    }

    static func secret(file: String, fingerprint: String) -> CommandJSONResult {
        CommandJSONResult(fields: ["file": file, "fingerprint": fingerprint])
    }

    static func url(_ url: String) -> CommandJSONResult { CommandJSONResult(fields: ["url": url]) }

    func encode(to encoder: any Encoder) throws { try fields.encode(to: encoder) }
}

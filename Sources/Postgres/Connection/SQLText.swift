internal import Config
internal import Platform

/// Quoting for the statements that can't take parameters, such as utility commands and the input of a
/// single-user server.
extension String {
    /// The string as an SQL literal on one line. An `E` string has the same escapes as a setting's value, and
    /// does not depend on `standard_conforming_strings`.
    package var asSQLLiteral: String { "E" + asSettingValue }

    /// The string as a quoted SQL identifier.
    package var asSQLIdentifier: String { "\"" + replacing(scalar: "\"", with: "\"\"") + "\"" }
}

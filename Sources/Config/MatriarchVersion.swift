/// The version of Matriarch that all its programs report. The Debian package takes its version from the
/// output of `matriarchd --version`.
public enum MatriarchVersion {
    public static let version = "0.7.0"

    /// Returns whether `version`, such as "0.6.1", belongs to an earlier release than `release`.
    public static func precedes(_ version: String, _ release: String) -> Bool {
        let numbers = { (version: String) in version.split(separator: ".").compactMap { Int($0) } }
        return numbers(version).lexicographicallyPrecedes(numbers(release))
    }
}

/// The version of Matriarch that all its programs report. The Debian package takes its version from the
/// output of `matriarchd --version`.
public enum MatriarchVersion {
    public static let version = "0.6.0"
}

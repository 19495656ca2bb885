/// What all programs of one build say that they are; the Debian package takes it from `matriarchd --version`.
public enum Release {
    public static let version = "0.6.0"
}

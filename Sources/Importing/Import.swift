/// Turns another manager's settings file into ours.
public enum Import {}

import Platform

/// A time on `BootClock`, so many seconds from now.
func inSeconds(_ seconds: Double) -> Deadline { .after(.seconds(seconds)) }

// The guard's log, which goes to stderr.
#pragma once

#include <stdbool.h>

/// Returns whether stderr has no room for more output. Postgres inherits the guard's stderr.
bool log_is_full(void);

/// Writes one line to stderr, or drops the line if the write would block. `priority` is a syslog priority: 3
/// is an error, 4 a warning, 5 a notice and 6 information.
void say(int priority, const char *format, ...) __attribute__((format(printf, 2, 3)));

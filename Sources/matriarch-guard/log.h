// The interface of log.c.
#pragma once

/// Writes one line to stderr if that does not block. `priority` is syslog's.
void say(int priority, const char *format, ...) __attribute__((format(printf, 2, 3)));

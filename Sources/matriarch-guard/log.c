// Writes the guard's log lines to stderr. Under systemd's journal each line begins with its syslog priority.
#define _GNU_SOURCE
#include "log.h"

#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

bool log_is_full(void) {
    struct pollfd ready = {.fd = STDERR_FILENO, .events = POLLOUT};
    return poll(&ready, 1, 0) != 1;
}

void say(int priority, const char *format, ...) {
    char line[512];
    int used = getenv("JOURNAL_STREAM") ? snprintf(line, sizeof line, "<%d>", priority) : 0;
    used += snprintf(line + used, sizeof line - (size_t)used, "matriarch-guard: ");
    va_list arguments;
    va_start(arguments, format);
    used += vsnprintf(line + used, sizeof line - (size_t)used, format, arguments);
    va_end(arguments);
    if (used > (int)sizeof line - 1) used = sizeof line - 1;
    line[used] = '\n';
    // The line is dropped if stderr is not ready, because a blocked write would keep the guard from killing
    // Postgres on time.
    if (!log_is_full() && write(STDERR_FILENO, line, (size_t)used + 1) < 0) return;
}

// Sends answers and events to the clients of the guard's socket. Their format is described in
// docs/internals/guard.md, "Requests".
#define _GNU_SOURCE
#include "connections.h"

#include "log.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

void close_connection(struct guard *guard, struct connection *connection) {
    close(connection->fd);
    *connection = guard->connections[--guard->connection_count];
}

/// Writes the guard's state into `text`, as the NAME=VALUE pairs that every answer and event includes.
static int describe(const struct guard *guard, char *text, size_t size) {
    const struct postgres *postgres = &guard->postgres;
    const char *mode = guard->lease.epoch != 0 ? "primary" : postgres->pid != 0 ? "standby" : "stopped";
    static const char *const endings[] = {"none", "stop", "kill"};
    char exited[40] = "none";
    if (postgres->has_exited) {
        snprintf(exited, sizeof exited, "%d:%" PRId64, postgres->exit_code, postgres->exited_at);
    }
    bool is_expired = guard->lease.epoch == 0 || guard->lease.suspended;
    return snprintf(text, size,
        "mode=%s epoch=%" PRIu64 " deadline=%" PRId64 " disarmed=%" PRIu64 " postmaster=%d start=%" PRIu64
        " exit=%s killed=%" PRId64 " ending=%s doomed=%d suspend=%" PRId64 " suspended=%d ran=%" PRId64
        " logfull=%d",
        mode, guard->lease.epoch, guard->lease.deadline, guard->lease.disarmed, postgres->pid,
        postgres->start_ticks, exited, postgres->killed_at, endings[postgres->ending], postgres->doomed,
        suspension_end(guard), guard->lease.suspended, is_expired ? guard->ran_until : 0, log_is_full());
}

/// Sends one packet without blocking. Returns false if that fails, for example because the client has stopped
/// reading. The caller then closes the connection, and the client gets the current state when it reconnects.
static bool send_line(struct connection *connection, const char *line, int length) {
    return send(connection->fd, line, (size_t)length, MSG_DONTWAIT | MSG_NOSIGNAL) == length;
}

void answer(struct guard *guard, struct connection *connection, refusal why, bool pending) {
    char state[ANSWER_LIMIT / 2], line[ANSWER_LIMIT];
    describe(guard, state, sizeof state);
    int length, word = why == NULL ? 0 : (int)strcspn(why, " ");
    if (pending) length = snprintf(line, sizeof line, "PENDING %s why=%s", state, why);
    else if (why == NULL) length = snprintf(line, sizeof line, "OK %s", state);
    else length = snprintf(line, sizeof line, "ERR %.*s %s why=%s", word, why, state, why + word + 1);
    if (length >= (int)sizeof line) length = sizeof line - 1;
    if (!send_line(connection, line, length)) close_connection(guard, connection);
}

void socket_event(struct guard *guard, const char *what) {
    char state[ANSWER_LIMIT / 2], line[ANSWER_LIMIT];
    describe(guard, state, sizeof state);
    int length = snprintf(line, sizeof line, "EVENT %s %s", what, state);
    // The loop runs backwards, because closing a connection moves the last entry of the array into its place.
    for (int i = guard->connection_count - 1; i >= 0; i--) {
        if (!send_line(&guard->connections[i], line, length)) close_connection(guard, &guard->connections[i]);
    }
}

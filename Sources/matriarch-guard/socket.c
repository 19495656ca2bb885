// Receives, parses and carries out the requests of the agent (matriarchd). Each request and each answer is
// one ASCII packet on a Unix socket (docs/internals/guard.md, "Requests").
//
// The agent "arms" an "epoch": it grants a numbered permission for Postgres to run as a primary until a
// deadline.
#define _GNU_SOURCE
#include "socket.h"

#include "clock.h"
#include "connections.h"
#include "lease.h"
#include "log.h"
#include "postgres.h"
#include "survivors.h"
#include "suspension.h"
#include "watchdog.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

/// The size of the longest request, in bytes.
#define REQUEST_LIMIT 32768
/// The byte that precedes each command-line argument and environment variable in a `start` request.
#define FIELD_SEPARATOR '\x1f'
/// How long the answer to `kill` waits for all Postgres processes to exit. This time is much shorter than the
/// time after which the agent considers a silent guard to be hung.
#define KILL_ANSWER_AFTER (250 * MILLISECOND)
#define DAY_MILLISECONDS 86400000

void socket_answer_kills(struct guard *guard) {
    for (int i = guard->connection_count - 1; i >= 0; i--) {
        struct connection *connection = &guard->connections[i];
        char survivors[ANSWER_LIMIT / 2];
        if (connection->kill_answer_by == 0) continue;
        bool late = boottime() >= connection->kill_answer_by;
        if (guard->postgres.pid != 0 && !late) continue;
        connection->kill_answer_by = 0;
        postgres_examine(guard);
        if (guard->postgres.pid != 0) postgres_survivors(survivors, sizeof survivors);
        answer(guard, connection, guard->postgres.pid != 0 ? survivors : NULL, guard->postgres.pid != 0);
    }
}

/// Parses the next word at `cursor` as a number from 0 to INT64_MAX. Returns false if the word is missing or
/// invalid.
static bool next_number(char **cursor, uint64_t *number) {
    char *word = strsep(cursor, " "), *end;
    if (word == NULL || *word < '0' || *word > '9') return false;
    errno = 0;
    *number = strtoull(word, &end, 10);
    return errno == 0 && *end == 0 && *number <= INT64_MAX;
}

/// Parses the next word at `cursor` as a duration in milliseconds of at most a day, and stores it in
/// nanoseconds. Returns false if the word is missing or invalid.
static bool next_time(char **cursor, int64_t *time) {
    uint64_t milliseconds;
    if (!next_number(cursor, &milliseconds) || milliseconds > DAY_MILLISECONDS) return false;
    *time = (int64_t)milliseconds * MILLISECOND;
    return true;
}

/// Handles `disarm`, which withdraws the permission to run as a primary without killing Postgres. The request
/// is refused unless Postgres is gone or is certainly a standby, because a primary would keep accepting
/// writes.
static refusal disarm(struct guard *guard, uint64_t epoch) {
    if (guard->lease.epoch == 0 && epoch <= guard->lease.disarmed) return NULL;
    if (epoch != guard->lease.epoch) return "stale another epoch is armed, or none";
    if (guard->postgres.pid != 0 && (guard->lease.suspended || !postgres_is_standby(guard))) {
        return "writable Postgres may be a primary; stop or kill it first";
    }
    lease_disarm(&guard->lease);
    return NULL;
}

/// Handles `start standby` and `start primary`. The arguments and environment variables for Postgres follow
/// in `rest`.
static refusal start(struct guard *guard, char *rest) {
    static char *fields[REQUEST_LIMIT / 4];
    const char separator[] = {FIELD_SEPARATOR, 0};
    char *kind = strsep(&rest, separator);
    int count = 0;
    bool standby = kind != NULL && strcmp(kind, "standby") == 0;
    bool known = standby || (kind != NULL && strcmp(kind, "primary") == 0);
    if (!known) return "malformed start standby or primary";
    for (char *field; (field = strsep(&rest, separator)) != NULL; fields[count++] = field) {
        bool variable = field[0] == 'e' && strchr(field, '=') != NULL;
        if (!variable && field[0] != 'a') return "malformed a field is a + argument or e + NAME=VALUE";
        if (count == (int)(sizeof fields / sizeof *fields)) return "malformed too many fields";
    }
    return postgres_start(guard, standby, fields, count);
}

/// Handles `hello`, in which an agent sends its start time as `session`. Only the agent that started last is
/// obeyed, so that a hung agent cannot interfere after it has been replaced.
static refusal hello(struct guard *guard, struct connection *connection, uint64_t session) {
    if (session < guard->newest_session) return "superseded a newer agent has taken over";
    guard->newest_session = connection->session = session;
    return NULL;
}

/// Handles `stop fast MS` and `stop immediate MS`. Postgres is killed if it still runs after MS milliseconds.
static refusal stop(struct guard *guard, char *rest) {
    char *how = strsep(&rest, " ");
    int64_t bound;
    bool fast = how != NULL && strcmp(how, "fast") == 0;
    if (how == NULL || (!fast && strcmp(how, "immediate") != 0)) return "malformed stop fast or immediate";
    if (!next_time(&rest, &bound)) return "malformed a bound in milliseconds, at most a day";
    postgres_stop(guard, fast ? SIGINT : SIGQUIT, bound);
    return NULL;
}

/// Handles `arm` on `lease`, which is the caller's copy of the guard's lease. If Postgres is running, this
/// also starts the watchdog device.
static refusal arm(struct guard *guard, struct lease *lease, uint64_t epoch, int64_t deadline) {
    if (guard->terminating) return "terminating the guard is about to end";
    if (guard->postgres.ending == ENDING_KILL) return "killing Postgres is being killed";
    refusal why = lease_arm(lease, epoch, deadline, boottime());
    return why == NULL && guard->postgres.pid != 0 ? watchdog_open(guard, lease->deadline) : why;
}

/// Handles `start`, `stop`, `disarm`, `arm` and `renew`. The caller has checked that the request comes from
/// the newest agent. Only `state` and `hello` are open to every client of the socket.
static refusal command(struct guard *guard, const char *word, char *rest) {
    uint64_t epoch, deadline;
    if (strcmp(word, "start") == 0) return start(guard, rest);
    if (strcmp(word, "stop") == 0) return stop(guard, rest);
    if (!next_number(&rest, &epoch)) return "malformed unknown command, or no epoch";
    if (strcmp(word, "disarm") == 0) return disarm(guard, epoch);
    if (!next_number(&rest, &deadline)) return "malformed unknown command, or no deadline";
    bool renews = strcmp(word, "renew") == 0;
    if (!renews && strcmp(word, "arm") != 0) return "malformed unknown command";
    struct lease lease = guard->lease;
    lease.stop_time = lease.suspend_time = 0;
    if (rest != NULL && !(next_time(&rest, &lease.stop_time) && next_time(&rest, &lease.suspend_time))) {
        return "malformed a suspension takes two times in milliseconds, at most a day";
    }
    if (deadline > (uint64_t)(INT64_MAX - lease.suspend_time)) return "malformed the suspension would never end";
    refusal why = renews ? lease_renew(&lease, epoch, (int64_t)deadline) : arm(guard, &lease, epoch, (int64_t)deadline);
    if (why == NULL && guard->lease.suspended) why = suspension_list(guard);
    if (why == NULL) guard->lease = lease;
    return why;
}

void socket_receive(struct guard *guard, struct connection *connection) {
    static char packet[REQUEST_LIMIT + 1];
    ssize_t count = recv(connection->fd, packet, REQUEST_LIMIT, MSG_DONTWAIT | MSG_TRUNC);
    if (count < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (count <= 0) {
        close_connection(guard, connection);
        return;
    }
    packet[count > REQUEST_LIMIT ? 0 : count] = 0;
    char *rest = packet, *word = strsep(&rest, " ");
    uint64_t session;
    refusal why = NULL;
    size_t length = strlen(word) + (rest != NULL ? strlen(rest) + 1 : 0);
    if (count > REQUEST_LIMIT || length != (size_t)count) {
        why = "malformed too long, or with a zero byte";
    } else if (strcmp(word, "hello") == 0) {
        why = next_number(&rest, &session) ? hello(guard, connection, session) : "malformed no session";
    } else if (strcmp(word, "state") != 0) {
        if (connection->session == 0) why = "hello say hello first";
        else if (connection->session < guard->newest_session) why = "superseded a newer agent has taken over";
        else if (strcmp(word, "kill") == 0) connection->kill_answer_by = boottime() + KILL_ANSWER_AFTER;
        else why = command(guard, word, rest);
    }
    if (connection->kill_answer_by == 0) {
        answer(guard, connection, why, false);
        return;
    }
    postgres_kill(guard);
    socket_answer_kills(guard);
}

void socket_accept(struct guard *guard) {
    int fd = accept4(guard->listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) return;
    struct ucred peer = {.uid = (uid_t)-1};
    socklen_t length = sizeof peer;
    getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &length);
    if (peer.uid != geteuid() && peer.uid != 0) {
        say(4, "refused a connection of uid %u (process %d)", peer.uid, peer.pid);
        close(fd);
        return;
    }
    if (guard->connection_count == CONNECTION_LIMIT) {
        // Hung agents keep their connections open, and must not lock out a new agent. So the connection with
        // the lowest session is closed: a client that has sent no `hello`, or else the oldest agent.
        struct connection *oldest = guard->connections;
        for (int i = 1; i < CONNECTION_LIMIT; i++) {
            if (guard->connections[i].session < oldest->session) oldest = &guard->connections[i];
        }
        close_connection(guard, oldest);
    }
    guard->connections[guard->connection_count++] = (struct connection){.fd = fd};
}

void socket_open(struct guard *guard) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int length = snprintf(
        address.sun_path, sizeof address.sun_path, "%s/guard.sock", guard->options.runtime_directory);
    guard->listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    unlink(address.sun_path);
    if (length >= (int)sizeof address.sun_path || guard->listener < 0
        || bind(guard->listener, (struct sockaddr *)&address, sizeof address) != 0
        || chmod(address.sun_path, guard->options.socket_mode) != 0 || listen(guard->listener, 8) != 0) {
        bool fits = length < (int)sizeof address.sun_path;
        say(3, "%s: %s", address.sun_path, fits ? strerror(errno) : "too long");
        exit(1);
    }
}

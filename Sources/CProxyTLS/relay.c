// This file implements the relay process, which keeps the proxy's TLS connections open after the proxy has
// executed a new binary (docs/internals/sessions.md, "Upgrade of the proxy"). The relay translates between
// each TLS connection and a plain-text socket to the proxy. It is written in C because it is forked from a
// multithreaded program.
#define _GNU_SOURCE
#include "library.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define READ_BYTES (64 * 1024)

// One of the two sockets of a relayed connection.
struct side {
    int fd;
    // The bytes that are waiting to be written to this socket. While there are any, the opposite socket is
    // not read.
    uint8_t *pending;
    size_t count;
    bool has_ended, is_shut;
    uint32_t interest;
};

// One relayed connection. `outer` carries TLS to the peer, and `inner` carries plain text to the proxy.
struct link {
    // The connection's TLS state, or NULL once the link is closed.
    tls_leg *leg;
    struct side outer, inner;
};

static uint8_t input[READ_BYTES], plain_room[TLS_ROOM_BYTES], cipher_room[TLS_ROOM_BYTES];

static bool queue(struct side *side, const uint8_t *bytes, size_t count) {
    if (count == 0) return true;
    uint8_t *grown = realloc(side->pending, side->count + count);
    if (grown == NULL) return false;
    memcpy(grown + side->count, bytes, count);
    side->pending = grown, side->count += count;
    return true;
}

// Writes pending bytes to `side`, and shuts down its sending direction once `source` has ended. After a write
// error the bytes are dropped but the socket stays open, because its peer may still have sent something, such
// as a server's final error message.
static void flush(struct side *side, const struct side *source) {
    ssize_t sent = side->count ? send(side->fd, side->pending, side->count, MSG_NOSIGNAL) : 0;
    if (sent < 0 && errno != EAGAIN && errno != EINTR) sent = (ssize_t)side->count, side->is_shut = true;
    if (sent > 0) memmove(side->pending, side->pending + sent, side->count -= (size_t)sent);
    if (side->count > 0) return;
    free(side->pending), side->pending = NULL;
    if (source->has_ended && !side->is_shut) shutdown(side->fd, SHUT_WR), side->is_shut = true;
}

static size_t receive(struct side *side, const struct side *sink) {
    if (side->has_ended || sink->count > 0) return 0;
    ssize_t count = recv(side->fd, input, sizeof input, 0);
    side->has_ended = count == 0 || (count < 0 && errno != EAGAIN && errno != EINTR);
    return count > 0 ? (size_t)count : 0;
}

// Relays the available data in both directions. Returns false if the link has finished or failed.
static bool serve(struct link *link) {
    struct side *outer = &link->outer, *inner = &link->inner;
    tls_output plain = {plain_room, 0}, cipher = {cipher_room, 0};
    size_t count = receive(outer, inner);
    if (count > 0 && tls_decrypt(link->leg, input, count, &plain, &cipher) != TLS_OPEN) outer->has_ended = true;
    if (!queue(inner, plain.start, plain.count) || !queue(outer, cipher.start, cipher.count)) return false;
    bool had_ended = inner->has_ended;
    count = receive(inner, outer);
    if (!tls_encrypt(link->leg, input, count, &cipher)) return false;
    if (inner->has_ended && !had_ended) tls_close(link->leg, &cipher);
    if (!queue(outer, cipher.start, cipher.count)) return false;
    flush(outer, inner), flush(inner, outer);
    if (!inner->has_ended || !outer->is_shut) return true;
    struct pollfd proxy = {.fd = inner->fd};
    return !inner->is_shut && poll(&proxy, 1, 0) != 1;
}

static bool watch(int epoll, struct link *link, struct side *side, const struct side *sink) {
    uint32_t wanted = (side->has_ended || sink->count ? 0 : EPOLLIN) | (side->count ? EPOLLOUT : 0);
    if (wanted == side->interest) return true;
    int change = wanted == 0 ? EPOLL_CTL_DEL : side->interest == 0 ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
    side->interest = wanted;
    return epoll_ctl(epoll, change, side->fd, &(struct epoll_event){.events = wanted, .data.ptr = link}) == 0;
}

// Serves one link, and closes it if it has finished. Returns the number of links that this call closed, which
// is 0 or 1.
static size_t tend(int epoll, struct link *link) {
    if (link->leg == NULL) return 0;
    struct side *outer = &link->outer, *inner = &link->inner;
    if (serve(link) && watch(epoll, link, outer, inner) && watch(epoll, link, inner, outer)) return 0;
    // Remove the descriptors from the epoll set explicitly. Closing is not enough while the proxy still has a
    // copy of a descriptor.
    epoll_ctl(epoll, EPOLL_CTL_DEL, outer->fd, NULL), epoll_ctl(epoll, EPOLL_CTL_DEL, inner->fd, NULL);
    close(outer->fd), close(inner->fd), free(outer->pending), free(inner->pending);
    tls_free(link->leg), link->leg = NULL;
    return 1;
}

// Closes every inherited descriptor except those in `legs`. The relay must not keep the proxy's listening
// ports, its lock or its other sessions open.
static bool close_others(const tls_relayed *legs, size_t count) {
    size_t limit = (size_t)sysconf(_SC_OPEN_MAX);
    bool *is_ours = calloc(limit, sizeof(bool));
    if (is_ours == NULL) return false;
    for (size_t index = 0; index < count; index++) is_ours[legs[index].socket] = is_ours[legs[index].plain] = true;
    for (size_t first = 0, fd = 0; fd <= limit; fd++) {
        if (fd < limit && !is_ours[fd]) continue;
        if (first < fd && close_range((unsigned)first, (unsigned)fd - 1, 0) != 0)
            while (first < fd) close((int)first++);
        first = fd + 1;
    }
    free(is_ours);
    return true;
}

static int relay(const tls_relayed *legs, size_t count) {
    sigset_t none;
    sigemptyset(&none), signal(SIGUSR2, SIG_IGN), sigprocmask(SIG_SETMASK, &none, NULL);
    prctl(PR_SET_NAME, "matriarch-tls");
    struct link *links = calloc(count, sizeof *links);
    int epoll = links && close_others(legs, count) ? epoll_create1(0) : -1;
    if (epoll < 0) return 1;
    size_t open = count;
    for (size_t index = 0; index < count; index++) {
        links[index] = (struct link){legs[index].leg, {.fd = legs[index].socket}, {.fd = legs[index].plain}};
        if (!queue(&links[index].outer, legs[index].unsent, legs[index].unsent_bytes)) return 1;
        open -= tend(epoll, &links[index]);
    }
    while (open > 0) {
        struct epoll_event events[64];
        int ready = epoll_wait(epoll, events, 64, -1);
        if (ready < 0 && errno != EINTR) return 1;
        for (int index = 0; index < ready; index++) open -= tend(epoll, events[index].data.ptr);
    }
    return 0;
}

int tls_leave_to_relay(const tls_relayed *legs, size_t count) {
    // Fork twice, so that the relay is not a child of the proxy, and the new binary need not wait for it.
    pid_t between = fork();
    if (between < 0) return errno;
    if (between == 0) {
        pid_t child = fork();
        _exit(child == 0 ? relay(legs, count) : child < 0 ? errno : 0);
    }
    int status = 0;
    while (waitpid(between, &status, 0) < 0 && errno == EINTR) continue;
    return WIFEXITED(status) ? WEXITSTATUS(status) : ECHILD;
}

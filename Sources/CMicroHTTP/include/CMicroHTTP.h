// A small HTTP server interface on top of libmicrohttpd. It hides the library's variadic functions, which
// Swift cannot call.
#pragma once

#include <stddef.h>
#include <stdint.h>

/// A running HTTP server, which has one thread that waits with epoll.
struct cmicrohttp_server;
/// One HTTP request. The pointer is valid only while the `answer` callback of `cmicrohttp_settings` runs.
struct cmicrohttp_request;
/// A request that cmicrohttp_hold has suspended, so that it can be answered later.
struct cmicrohttp_held;

struct cmicrohttp_settings {
    /// The listening socket. The server closes the socket when it stops, but not if it fails to start.
    int listener;
    /// The maximum number of simultaneous connections. Further connections wait in the kernel's queue.
    unsigned connections;
    /// The maximum number of simultaneous connections from one IP address. Further connections from that
    /// address are closed immediately.
    unsigned connections_per_address;
    /// The number of seconds without activity after which a connection is closed.
    unsigned idle_seconds;
    /// The memory limit for one connection, in bytes. It also limits the size of the request line and the
    /// headers.
    size_t connection_bytes;
    size_t stack_bytes;
    /// The request handler. It is called on the server's thread when a request's headers are complete, and
    /// again after cmicrohttp_resume. Each call MUST call either cmicrohttp_reply or cmicrohttp_hold, exactly
    /// once.
    void (*answer)(void *context, const char *method, const char *path, struct cmicrohttp_request *request);
    /// Releases a ticket, which is the caller's pointer that was passed to cmicrohttp_hold. It is called once
    /// when the ticket's request has ended, whether the request succeeded or not.
    void (*release)(void *ticket);
    /// Receives libmicrohttpd's error messages, for example about a connection that failed.
    void (*complain)(void *context, const char *text);
    void *context;
};

/// Starts the server. Returns NULL with errno set if libmicrohttpd cannot start, for example because it
/// cannot allocate memory or create a thread.
struct cmicrohttp_server *cmicrohttp_start(const struct cmicrohttp_settings *settings);
/// Stops accepting new connections. The server continues to answer requests on existing connections.
void cmicrohttp_quiesce(struct cmicrohttp_server *server);
/// Closes all connections, and waits for the server's thread to exit. All held requests MUST be resumed
/// before this call.
void cmicrohttp_stop(struct cmicrohttp_server *server);
/// Calls `each` with the decoded name and value of every query parameter in the request's URL. `value` is
/// NULL for a parameter that has no "=".
void cmicrohttp_arguments(
    struct cmicrohttp_request *request, void *context,
    void (*each)(void *context, const char *name, const char *value));
/// Returns the ticket that was passed to cmicrohttp_hold for this request, or NULL if the request was never
/// held.
void *cmicrohttp_ticket(struct cmicrohttp_request *request);
/// Suspends the request without answering it, until cmicrohttp_resume is called. A held request occupies no
/// thread and does not time out. `ticket` is the caller's own pointer, which cmicrohttp_ticket returns later.
struct cmicrohttp_held *cmicrohttp_hold(struct cmicrohttp_request *request, void *ticket);
/// Resumes a held request, so that the `answer` callback is called again. This function may be called from
/// any thread, and MUST be called exactly once for each held request.
void cmicrohttp_resume(struct cmicrohttp_held *held);
/// Sends the response to a request. `body` is copied, and is omitted for a HEAD request. `allow` is the value
/// of the Allow header, or NULL for no such header.
void cmicrohttp_reply(
    struct cmicrohttp_request *request, unsigned status, const char *type, const char *allow,
    const void *body, size_t length);

// Implements the HTTP server that CMicroHTTP.h declares, on top of libmicrohttpd.
#include "CMicroHTTP.h"

#include <errno.h>
#include <microhttpd.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

struct cmicrohttp_server {
    struct MHD_Daemon *daemon;
    struct cmicrohttp_settings settings;
    // Whether the server has stopped accepting connections. libmicrohttpd then no longer owns the listening
    // socket, so cmicrohttp_stop must close it.
    bool is_quiet;
};

// The state of one request, which exists from libmicrohttpd's first callback for the request until the
// request is complete.
struct exchange {
    void *ticket;
};

struct cmicrohttp_request {
    struct MHD_Connection *connection;
    struct exchange *exchange;
    enum MHD_Result result;
};

static bool has_body(struct MHD_Connection *connection) {
    return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_CONTENT_LENGTH) ||
           MHD_lookup_connection_value(connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_TRANSFER_ENCODING);
}

// The request callback, which libmicrohttpd calls once after the headers and again after the body. A response
// in the first call closes the connection. That is intended for a request with a body, because this server
// never reads bodies. Other requests are answered in the second call, so that the connection can be reused.
static enum MHD_Result handle(
    void *context, struct MHD_Connection *connection, const char *path, const char *method,
    const char *version, const char *upload, size_t *upload_size, void **state) {
    (void)version, (void)upload, (void)upload_size;
    struct cmicrohttp_server *server = context;
    if (!*state) {
        *state = calloc(1, sizeof(struct exchange));
        if (!*state) return MHD_NO;
        if (!has_body(connection)) return MHD_YES;
    }
    struct cmicrohttp_request request = {.connection = connection, .exchange = *state, .result = MHD_NO};
    server->settings.answer(server->settings.context, method, path, &request);
    return request.result;
}

static void end(
    void *context, struct MHD_Connection *connection, void **state, enum MHD_RequestTerminationCode code) {
    (void)connection, (void)code;
    struct cmicrohttp_server *server = context;
    struct exchange *exchange = *state;
    if (!exchange) return;
    if (exchange->ticket) server->settings.release(exchange->ticket);
    free(exchange);
    *state = NULL;
}

__attribute__((format(printf, 2, 0)))
static void complain(void *context, const char *format, va_list arguments) {
    struct cmicrohttp_server *server = context;
    char text[512];
    vsnprintf(text, sizeof text, format, arguments);
    server->settings.complain(server->settings.context, text);
}

// Decodes the percent escapes in a path or query value, and replaces each zero byte with the byte 1.
// Otherwise "%00" would terminate the C string early, and the rest of the text would be ignored.
static size_t unescape(void *context, struct MHD_Connection *connection, char *text) {
    (void)context, (void)connection;
    size_t length = MHD_http_unescape(text);
    for (size_t i = 0; i < length; i++) {
        if (text[i] == 0) text[i] = 1;
    }
    return length;
}

struct cmicrohttp_server *cmicrohttp_start(const struct cmicrohttp_settings *settings) {
    struct cmicrohttp_server *server = calloc(1, sizeof *server);
    if (!server) return NULL;
    server->settings = *settings;
    // The cost of a health check is mostly packets and system calls. Turning TCP_QUICKACK off lets the
    // response also acknowledge the request, and MHD_USE_TURBO reads the request without polling first. If
    // setsockopt fails, the server is only slower.
    int off = 0;
    (void)setsockopt(settings->listener, IPPROTO_TCP, TCP_QUICKACK, &off, sizeof off);
    unsigned flags = MHD_USE_EPOLL_INTERNAL_THREAD | MHD_USE_TURBO | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ERROR_LOG;
    errno = 0;
    // The logger must be the first option, so that it also receives errors about the options that follow.
    server->daemon = MHD_start_daemon(
        flags, 0, NULL, NULL, handle, server,
        MHD_OPTION_EXTERNAL_LOGGER, complain, server,
        MHD_OPTION_LISTEN_SOCKET, settings->listener,
        MHD_OPTION_CONNECTION_LIMIT, settings->connections,
        MHD_OPTION_PER_IP_CONNECTION_LIMIT, settings->connections_per_address,
        MHD_OPTION_CONNECTION_TIMEOUT, settings->idle_seconds,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, settings->connection_bytes,
        MHD_OPTION_THREAD_STACK_SIZE, settings->stack_bytes,
        MHD_OPTION_UNESCAPE_CALLBACK, unescape, NULL,
        MHD_OPTION_NOTIFY_COMPLETED, end, server,
        MHD_OPTION_END);
    if (server->daemon) return server;
    int code = errno;
    free(server);
    errno = code ? code : ENOMEM;
    return NULL;
}

void cmicrohttp_quiesce(struct cmicrohttp_server *server) {
    if (!server->is_quiet) server->is_quiet = MHD_quiesce_daemon(server->daemon) != MHD_INVALID_SOCKET;
}

void cmicrohttp_stop(struct cmicrohttp_server *server) {
    MHD_stop_daemon(server->daemon);
    if (server->is_quiet) close(server->settings.listener);
    free(server);
}

struct visitor {
    void *context;
    void (*each)(void *context, const char *name, const char *value);
};

static enum MHD_Result visit(void *context, enum MHD_ValueKind kind, const char *name, const char *value) {
    (void)kind;
    struct visitor *visitor = context;
    visitor->each(visitor->context, name, value);
    return MHD_YES;
}

void cmicrohttp_arguments(
    struct cmicrohttp_request *request, void *context,
    void (*each)(void *context, const char *name, const char *value)) {
    struct visitor visitor = {context, each};
    MHD_get_connection_values(request->connection, MHD_GET_ARGUMENT_KIND, visit, &visitor);
}

void *cmicrohttp_ticket(struct cmicrohttp_request *request) { return request->exchange->ticket; }

struct cmicrohttp_held *cmicrohttp_hold(struct cmicrohttp_request *request, void *ticket) {
    request->exchange->ticket = ticket;
    request->result = MHD_YES;
    MHD_suspend_connection(request->connection);
    return (struct cmicrohttp_held *)request->connection;
}

void cmicrohttp_resume(struct cmicrohttp_held *held) { MHD_resume_connection((struct MHD_Connection *)held); }

void cmicrohttp_reply(
    struct cmicrohttp_request *request, unsigned status, const char *type, const char *allow,
    const void *body, size_t length) {
    struct MHD_Response *response =
        MHD_create_response_from_buffer(length, (void *)body, MHD_RESPMEM_MUST_COPY);
    if (!response) return;
    MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, type);
    // Forbid caching, because a cached response to a health check would not show the current state.
    MHD_add_response_header(response, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
    if (allow) MHD_add_response_header(response, MHD_HTTP_HEADER_ALLOW, allow);
    request->result = MHD_queue_response(request->connection, status, response);
    MHD_destroy_response(response);
}

// Sends answers and events to the clients of the guard's socket. Every message includes the guard's state.
#pragma once

#include "guard.h"

/// The size in bytes of the buffer for one answer or event.
#define ANSWER_LIMIT 1024

/// Closes `connection`, and moves the last entry of `guard->connections` into its place.
void close_connection(struct guard *guard, struct connection *connection);
/// Answers a request with OK if `why` is NULL, and otherwise with ERR and the reason `why`. With `pending`
/// the answer is PENDING, which reports an unfinished kill. Closes the connection if the answer cannot be
/// sent.
void answer(struct guard *guard, struct connection *connection, refusal why, bool pending);
/// Sends "EVENT", the text `what` and the guard's state to every client. Closes each connection on which the
/// event cannot be sent.
void socket_event(struct guard *guard, const char *what);

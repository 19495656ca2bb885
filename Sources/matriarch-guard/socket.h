// The guard's Unix socket, on which it receives the requests of the agent (matriarchd).
#pragma once

#include "guard.h"

/// Creates guard.sock in the runtime directory and listens on it. Exits the guard if that fails.
void socket_open(struct guard *guard);
/// Accepts one connection, if it comes from the guard's own user or from root.
void socket_accept(struct guard *guard);
/// Reads one request from `connection`, carries it out and answers it. The answer to `kill` may be sent
/// later, by `socket_answer_kills`.
void socket_receive(struct guard *guard, struct connection *connection);
/// Answers the waiting `kill` requests: with OK once all Postgres processes are gone, or with PENDING and the
/// remaining processes once a request has waited too long.
void socket_answer_kills(struct guard *guard);

// The interface of connections.c.
#pragma once

#include "guard.h"

#define ANSWER_LIMIT 1024

void close_connection(struct guard *guard, struct connection *connection);
void answer(struct guard *guard, struct connection *connection, refusal why, bool pending);
/// Tells every connection "EVENT `what` state".
void socket_event(struct guard *guard, const char *what);

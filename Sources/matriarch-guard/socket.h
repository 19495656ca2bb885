// The interface of socket.c.
#pragma once

#include "guard.h"

void socket_open(struct guard *guard);
void socket_accept(struct guard *guard);
void socket_receive(struct guard *guard, struct connection *connection);
/// Answers the kills that wait, as far as they are done or have waited long enough.
void socket_answer_kills(struct guard *guard);

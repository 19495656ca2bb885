// This file saves a round trip and a key generation in the handshake with a server. A ClientHello has a key
// share only for the first key exchange group that it offers. Postgres before version 18 accepts only one
// group, by default P-256, and asks for a second ClientHello if that group is not OpenSSL's first. So the
// proxy moves the group that a server chose last to the front. The offered groups stay those of the machine's
// OpenSSL configuration.
#include "library.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MOST_GROUPS 64
#define LIST_BYTES 2048
// A server that accepts several groups would keep choosing the remembered one, even after a group that
// OpenSSL prefers was added to its settings. So one in this many handshakes offers the groups in the default
// order.
#define HANDSHAKES_PER_DEFAULT_ORDER 256
// The offset of the session ID in the record of a ClientHello. The record header, the message header, the
// version and the random value come before it (RFC 8446, section 4.1.2).
#define SESSION_ID_OFFSET (5 + 4 + 2 + 32)

// The groups that OpenSSL offers by default, as IANA numbers. They are written once.
static uint16_t offered[MOST_GROUPS];
static size_t offered_count;
// The group of the latest handshake with a server, as OpenSSL numbers it; 0 if there was none.
static atomic_int last_group;

static size_t number_at(const uint8_t *bytes) { return (size_t)bytes[0] << 8 | bytes[1]; }

// OpenSSL has no function that returns its default groups, so they are read from a ClientHello of its own.
static void read_groups(const uint8_t *hello, size_t bytes) {
    size_t at = SESSION_ID_OFFSET;
    // Skip the session ID, the cipher suites, the compression methods and the length of the extensions.
    if (at + 1 <= bytes) at += 1u + hello[at];
    if (at + 2 <= bytes) at += 2 + number_at(hello + at);
    if (at + 1 <= bytes) at += 1u + hello[at] + 2;
    for (; at + 4 <= bytes; at += 4 + number_at(hello + at + 2)) {
        size_t end = at + 4 + number_at(hello + at + 2);
        if (number_at(hello + at) != TLSEXT_TYPE_supported_groups) continue;
        if (end > bytes || end - at > 6 + 2 * MOST_GROUPS) return;
        for (at += 6; at + 2 <= end; at += 2) offered[offered_count++] = (uint16_t)number_at(hello + at);
        return;
    }
}

static void learn_default_groups(void) {
    tls_output plain = {malloc(TLS_ROOM_BYTES), 0}, hello = {malloc(TLS_ROOM_BYTES), 0};
    tls_leg *leg = plain.start && hello.start ? tls_connect_with_defaults() : NULL;
    if (leg && tls_decrypt(leg, NULL, 0, &plain, &hello) == TLS_OPEN) read_groups(hello.start, hello.count);
    tls_free(leg), free(plain.start), free(hello.start);
}

void tls_remember_group(tls_leg *server) {
    atomic_store(&last_group, (int)openssl.SSL_ctrl(server, SSL_CTRL_GET_NEGOTIATED_GROUP, 0, NULL));
}

// Writes the names of the default groups to `list`, beginning with `first`. Returns false if the order of the
// default groups is already right, or if they are unknown.
static bool list_groups(tls_leg *leg, const char *first, char *list) {
    int used = snprintf(list, LIST_BYTES, "%s", first);
    for (size_t index = 0; index < offered_count && used < LIST_BYTES; index++) {
        const char *name = openssl.SSL_group_to_name(leg, TLSEXT_nid_unknown | offered[index]);
        if (name == NULL || (index == 0 && strcmp(name, first) == 0)) return false;
        if (strcmp(name, first) != 0) used += snprintf(list + used, (size_t)(LIST_BYTES - used), ":%s", name);
    }
    return offered_count > 0 && used < LIST_BYTES;
}

tls_leg *tls_connect(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    static atomic_uint handshakes;
    tls_leg *leg = tls_connect_with_defaults();
    if (atomic_fetch_add(&handshakes, 1) % HANDSHAKES_PER_DEFAULT_ORDER == 0) return leg;
    int group = atomic_load(&last_group);
    const char *first = leg && group ? openssl.SSL_group_to_name(leg, group) : NULL;
    if (first == NULL) return leg;
    pthread_once(&once, learn_default_groups);
    char list[LIST_BYTES];
    // If OpenSSL rejects the list, the connection keeps the default order.
    if (list_groups(leg, first, list) && !openssl.SSL_ctrl(leg, SSL_CTRL_SET_GROUPS_LIST, 0, list))
        openssl.ERR_clear_error();
    return leg;
}

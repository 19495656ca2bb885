// OpenSSL for the proxy. The library is loaded at its first use, so a proxy that only relays never maps it.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define TLS_DIGEST_BYTES 32
#define TLS_BINDING_BYTES 64
// The most that is given to tls_decrypt or tls_encrypt at a time, and the room that each result needs.
#define TLS_CHUNK_BYTES (80 * 1024)
#define TLS_ROOM_BYTES (128 * 1024)

// Every other function needs this to have returned true.
bool tls_load(void);

// HMAC-SHA-256.
bool tls_hmac(const uint8_t *key, size_t key_bytes, const uint8_t *text, size_t bytes, uint8_t *code);
// Compares in constant time.
bool tls_equal(const uint8_t *left, const uint8_t *right, size_t bytes);
// `out` needs 4 bytes for each 3 that are begun, and one more.
size_t tls_encode_base64(const uint8_t *bytes, size_t count, uint8_t *out);
// False unless the text stands for TLS_DIGEST_BYTES.
bool tls_decode_digest(const uint8_t *text, size_t bytes, uint8_t *digest);

// SCRAM (RFC 5802): turns the proof of one exchange into that of another. The ClientKey exists only during this
// call. False when the first proof does not belong to `stored_key`.
bool tls_prove_again(const uint8_t *stored_key, const uint8_t *first, size_t first_bytes, const uint8_t *first_proof,
                     const uint8_t *second, size_t second_bytes, uint8_t *second_proof);

// One end of a TLS 1.3 connection. It does no input or output by itself.
typedef struct ssl_st tls_leg;
// The private keys that the servers may have. Used by one thread.
typedef struct tls_keys tls_keys;
// A certificate with its chain and its key. Any thread may use it.
typedef struct ssl_ctx_st tls_identity;

typedef struct {
    uint8_t *start;
    size_t count;
} tls_output;

enum tls_outcome { TLS_OPEN, TLS_CLOSED, TLS_FAILED };

tls_keys *tls_keys_new(void);
// Takes one key in PEM form. Anything else is ignored.
void tls_keys_add(tls_keys *keys, const uint8_t *text, size_t bytes);
void tls_keys_free(tls_keys *keys);
// Whether the server behind this leg has proved that it has one of the keys.
bool tls_keys_know(const tls_keys *keys, const tls_leg *server);

// The very certificates that a server has shown. NULL without the server's key.
tls_identity *tls_identity_of(const tls_keys *keys, const tls_leg *server);
// The certificates of a text in PEM form. NULL without the key of the first.
tls_identity *tls_identity_read(const tls_keys *keys, const char *text, size_t bytes);
bool tls_identity_is_of(const tls_identity *identity, const tls_leg *server);
// As tls_binding, for the identity's certificate.
size_t tls_identity_binding(const tls_identity *identity, uint8_t *binding);
void tls_identity_free(tls_identity *identity);

// A leg to a server. Its first tls_decrypt, of nothing, begins the handshake.
tls_leg *tls_connect(void);
// A leg to a client. It accepts TLS 1.2 only if `allows_older` is set.
tls_leg *tls_accept(tls_identity *identity, bool allows_older);
void tls_free(tls_leg *leg);
bool tls_is_established(const tls_leg *leg);
// Whether the client has named "postgresql" by ALPN.
bool tls_has_protocol(const tls_leg *leg);
// The server's tls-server-end-point (RFC 5929); 0 bytes when its certificate has none.
size_t tls_binding(const tls_leg *server, uint8_t *binding);

// Takes all that the peer has sent. `answer` must go back to the peer.
enum tls_outcome tls_decrypt(tls_leg *leg, const uint8_t *bytes, size_t count, tls_output *plain, tls_output *answer);
bool tls_encrypt(tls_leg *leg, const uint8_t *bytes, size_t count, tls_output *out);
// The alert that ends the connection in order.
void tls_close(tls_leg *leg, tls_output *out);

typedef struct {
    tls_leg *leg;
    // The connection to the peer, and the socket that carries its plain text from now on.
    int socket, plain;
    // Encrypted already, and not sent yet.
    const uint8_t *unsent;
    size_t unsent_bytes;
} tls_relayed;

// Leaves these legs to a copy of this process, which relays them until they end: OpenSSL's state can't be handed to
// another program. No other thread may be inside OpenSSL. Returns 0 or an errno.
int tls_leave_to_relay(const tls_relayed *legs, size_t count);

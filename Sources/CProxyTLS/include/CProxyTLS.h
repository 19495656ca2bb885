// The proxy's interface to OpenSSL. The library is loaded on first use, so a proxy that only relays bytes
// never maps it. A "leg" is the proxy's end of one TLS connection, either to a client or to a server.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define TLS_DIGEST_BYTES 32
#define TLS_BINDING_BYTES 64
// TLS_CHUNK_BYTES is the largest input for one call of tls_decrypt or tls_encrypt. TLS_ROOM_BYTES is the size
// that each output buffer must have.
#define TLS_CHUNK_BYTES (80 * 1024)
#define TLS_ROOM_BYTES (128 * 1024)

// Loads OpenSSL, and returns whether that succeeded. No other function may be called until this one has
// returned true.
bool tls_load(void);

// Computes the HMAC-SHA-256 of `text` and writes it to `code`. Returns false on failure.
bool tls_hmac(const uint8_t *key, size_t key_bytes, const uint8_t *text, size_t bytes, uint8_t *code);
// Returns whether the two buffers are equal. The comparison takes constant time.
bool tls_equal(const uint8_t *left, const uint8_t *right, size_t bytes);
// Writes the base64 encoding of `bytes` to `out`, and returns its length. `out` needs 4 bytes for every 3
// input bytes, rounded up, plus one for the terminating zero.
size_t tls_encode_base64(const uint8_t *bytes, size_t count, uint8_t *out);
// Decodes the base64 `text` into `digest`. Returns false unless the text encodes TLS_DIGEST_BYTES bytes.
bool tls_decode_digest(const uint8_t *text, size_t bytes, uint8_t *digest);

// Computes the SCRAM (RFC 5802) client proof for the exchange `second` from the client's proof for the
// exchange `first`. The ClientKey is recovered for this purpose, and exists only during the call. Returns
// false if the first proof does not match `stored_key`.
bool tls_prove_again(const uint8_t *stored_key, const uint8_t *first, size_t first_bytes, const uint8_t *first_proof,
                     const uint8_t *second, size_t second_bytes, uint8_t *second_proof);

// The proxy's end of a TLS connection, normally TLS 1.3. It works on buffers and does no I/O itself.
typedef struct ssl_st tls_leg;
// The set of private keys that the cluster's Postgres servers may use. Only one thread may use a set.
typedef struct tls_keys tls_keys;
// A certificate with its chain and its private key, which the proxy presents to clients. Any thread may use
// it.
typedef struct ssl_ctx_st tls_identity;

typedef struct {
    uint8_t *start;
    size_t count;
} tls_output;

enum tls_outcome { TLS_OPEN, TLS_CLOSED, TLS_FAILED };

tls_keys *tls_keys_new(void);
// Adds the private key in the PEM `text` to `keys`. A text that contains no usable key is ignored.
void tls_keys_add(tls_keys *keys, const uint8_t *text, size_t bytes);
void tls_keys_free(tls_keys *keys);
// Returns whether the server at the other end of this connection has proved that it has one of the private
// keys.
bool tls_keys_know(const tls_keys *keys, const tls_leg *server);

// Creates an identity from the exact certificate chain that `server` presented. Returns NULL if `keys` does
// not contain the server's private key.
tls_identity *tls_identity_of(const tls_keys *keys, const tls_leg *server);
// Creates an identity from the certificates in the PEM `text`. Returns NULL if `keys` does not contain the
// private key of the first certificate.
tls_identity *tls_identity_read(const tls_keys *keys, const char *text, size_t bytes);
bool tls_identity_is_of(const tls_identity *identity, const tls_leg *server);
// Writes the channel binding data of the identity's certificate to `binding` and returns its length, in the
// same way as tls_binding.
size_t tls_identity_binding(const tls_identity *identity, uint8_t *binding);
void tls_identity_free(tls_identity *identity);

// Creates the TLS state for a connection to a server. To begin the handshake, call tls_decrypt with no input.
tls_leg *tls_connect(void);
// Makes later connections to servers offer the key exchange group of this completed handshake first.
void tls_remember_group(tls_leg *server);
// Creates the TLS state for a connection from a client. It accepts TLS 1.3, and also TLS 1.2 if
// `allows_older` is true.
tls_leg *tls_accept(tls_identity *identity, bool allows_older);
void tls_free(tls_leg *leg);
bool tls_is_established(const tls_leg *leg);
// Returns whether the client offered the protocol "postgresql" through ALPN.
bool tls_has_protocol(const tls_leg *leg);
// Writes the server's tls-server-end-point channel binding data (RFC 5929) to `binding`, and returns its
// length. Returns 0 if that data is not defined for the server's certificate.
size_t tls_binding(const tls_leg *server, uint8_t *binding);

// Consumes `bytes` that were received from the peer, and writes the decrypted data to `plain`. The caller
// must send the contents of `answer`, such as handshake messages, back to the peer.
enum tls_outcome tls_decrypt(tls_leg *leg, const uint8_t *bytes, size_t count, tls_output *plain, tls_output *answer);
bool tls_encrypt(tls_leg *leg, const uint8_t *bytes, size_t count, tls_output *out);
// Writes the close_notify alert, which ends the connection cleanly, to `out`.
void tls_close(tls_leg *leg, tls_output *out);

// One TLS connection that is handed to the relay process by tls_leave_to_relay.
typedef struct {
    tls_leg *leg;
    // `socket` is the encrypted connection to the peer. `plain` is the relay's end of the socket pair that
    // carries the connection's plain text from now on.
    int socket, plain;
    // The bytes that are already encrypted but have not been sent to the peer yet.
    const uint8_t *unsent;
    size_t unsent_bytes;
} tls_relayed;

// Forks a relay process that serves these TLS connections until they close. The relay is needed because
// OpenSSL's state cannot be handed to a new binary. No other thread may be inside OpenSSL during the call.
// Returns 0 on success, or else an errno value.
int tls_leave_to_relay(const tls_relayed *legs, size_t count);

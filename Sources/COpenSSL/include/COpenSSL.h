// TLS 1.3 over non-blocking sockets, for the connections between agents. The two sides authenticate with a
// pre-shared key that is derived from the cluster secret, or with certificates from a trusted certificate
// authority (CA).
//
// These plain functions hide OpenSSL from Swift: its types, macros, callbacks and per-thread error queue stay
// in COpenSSL.c. A context holds the credentials, and may be shared by threads. A channel is one TLS
// connection, and must be used by only one thread.
#pragma once

#include <stddef.h>
#include <stdint.h>

#define PEER_TLS_KEY_BYTES 32
#define PEER_TLS_FINGERPRINT_BYTES 32
#define PEER_TLS_MAX_IDENTITY_BYTES 128
#define PEER_TLS_MAX_KEYS 2
#define PEER_TLS_MAX_RETIRED 64
// How long a certificate is still accepted after it has expired, and how early it is accepted before it
// becomes valid, in seconds.
#define PEER_TLS_GRACE_SECONDS (7 * 24 * 3600)

typedef struct peer_tls_context peer_tls_context;
typedef struct peer_tls_channel peer_tls_channel;

// The result of an operation on a channel. No value is positive, because reads and writes return a positive
// byte count on success.
enum peer_tls_result {
    PEER_TLS_DONE = 0,
    PEER_TLS_WANT_READ = -1,   // Repeat the call when the socket is readable.
    PEER_TLS_WANT_WRITE = -2,  // Repeat the call when the socket is writable.
    PEER_TLS_CLOSED = -3,      // The peer closed the connection, with or without a close_notify alert.
    PEER_TLS_LOST = -4,        // A socket call failed, and peer_tls_errno returns the error.
    PEER_TLS_FAILED = -5,      // A TLS error occurred. See peer_tls_reason and peer_tls_failure.
};

// The most likely reason why a channel failed. The value is meaningful only after a call has returned
// PEER_TLS_FAILED.
enum peer_tls_failure {
    PEER_TLS_NOT_TLS = 1,       // The received data is not valid TLS 1.3.
    PEER_TLS_NO_SECRET = 2,     // The peer uses valid TLS, but offered no pre-shared key.
    PEER_TLS_OTHER_SECRET = 3,  // The peer offered a pre-shared key that this side does not have.
    PEER_TLS_REFUSED_US = 4,    // The peer rejected this side's key or certificate with an alert.
    PEER_TLS_NO_CERTIFICATE = 5,     // The peer offered neither a known key nor a certificate.
    PEER_TLS_OTHER_CERTIFICATE = 6,  // The peer's certificate failed verification. See peer_tls_reason.
    PEER_TLS_RETIRED_SECRET = 7,     // The peer offered a key that a rotation has retired.
    PEER_TLS_RETIRED_OURS = 8,       // The unauthenticated peer claims that this side's key is retired.
};

// The result of loading or issuing a certificate. PEER_TLS_SOUND means success, and the other values say
// which input is at fault.
enum peer_tls_trouble {
    PEER_TLS_SOUND = 0,
    PEER_TLS_BAD_CERTIFICATE = 1,
    PEER_TLS_BAD_KEY = 2,
    PEER_TLS_OTHER_KEY = 3,       // The private key does not match the certificate.
    PEER_TLS_BAD_AUTHORITIES = 4,
    PEER_TLS_NOT_TRUSTED = 5,     // Peers would reject the certificate, and `reason` says why.
    PEER_TLS_OTHER_NAME = 6,      // The certificate is not issued for this node's name.
};

typedef struct { const void *start; size_t bytes; } peer_tls_text;

// Creates a context without credentials, which accepts no peer until a key or certificate is added. If
// OpenSSL fails, returns NULL and writes a message to `reason`, a buffer of `reason_bytes` bytes.
peer_tls_context *peer_tls_context_new(char *reason, size_t reason_bytes);

// Adds a pre-shared key, which both sides must have in order to authenticate with it. `identity` is the key's
// name and is sent unencrypted, so it must not reveal the key. A client offers the first key that was added.
// A server accepts any of the first PEER_TLS_MAX_KEYS keys.
void peer_tls_use_key(peer_tls_context *context, const uint8_t *identity, size_t identity_bytes,
                      const uint8_t *key);

// Marks a key identity as retired by a rotation. A server without a certificate rejects that identity with
// the alert access_denied, unless the key was also added with peer_tls_use_key.
void peer_tls_retire_key(peer_tls_context *context, const uint8_t *identity, size_t identity_bytes);

// Enables authentication with certificates. `certificate`, `key` and `authorities` are PEM texts. The
// certificate is verified as a peer would verify it, and must be issued for `name`. If the context also has a
// pre-shared key, either method is sufficient.
//
// Sets `end` to the earliest expiry time in the certificate chain, in seconds since 1970. Returns a
// peer_tls_trouble.
int peer_tls_use_certificate(peer_tls_context *context, peer_tls_text certificate, peer_tls_text key,
                             peer_tls_text authorities, const char *name, int64_t *end, char *reason,
                             size_t reason_bytes);
void peer_tls_context_free(peer_tls_context *context);

// Creates a channel over a connected, non-blocking socket. The caller keeps ownership of the socket, which
// MUST stay open for as long as the channel is used. `dials` is 1 for the side that opened the connection.
// Returns NULL if memory is exhausted.
peer_tls_channel *peer_tls_channel_new(peer_tls_context *context, int socket, int dials);
void peer_tls_channel_free(peer_tls_channel *channel);

// Continues the handshake as far as possible without blocking, and returns a peer_tls_result. PEER_TLS_DONE
// means that the peer has authenticated.
int peer_tls_handshake(peer_tls_channel *channel);

// Returns whether the peer may use the node name `name`. A peer with a certificate may use only a name in
// that certificate. A peer with the pre-shared key may use any name, because the key is not tied to a name.
int peer_tls_may_be(const peer_tls_channel *channel, const char *name);

// Returns the index, from 0, of the pre-shared key that the handshake used. Returns -1 if the handshake used
// certificates.
int peer_tls_key_used(const peer_tls_channel *channel);

// These two functions write the SHA-256 hash of a certificate's public key to `out`, for this side's and for
// the peer's certificate. They return 0 if there is no such certificate.
int peer_tls_own_fingerprint(const peer_tls_context *context, uint8_t *out);
int peer_tls_peer_fingerprint(const peer_tls_channel *channel, uint8_t *out);

// Returns whether the subject of this side's certificate has exactly the common name `name`.
int peer_tls_has_common_name(const peer_tls_context *context, const char *name);

// These two functions return the number of bytes read or written, which is at least 1, or else a
// peer_tls_result. After PEER_TLS_WANT_READ or PEER_TLS_WANT_WRITE, the next write MUST begin with the same
// bytes, although they may be at a different address.
int peer_tls_read(peer_tls_channel *channel, void *buffer, int length);
int peer_tls_write(peer_tls_channel *channel, const void *buffer, int length);

// Sends the TLS close_notify alert, if that is possible without blocking. Does not wait for the peer's reply.
void peer_tls_close(peer_tls_channel *channel);

int peer_tls_failure(const peer_tls_channel *channel);
int peer_tls_errno(const peer_tls_channel *channel);
const char *peer_tls_reason(const peer_tls_channel *channel);

// Derives a key from `secret`, using HKDF with SHA-256 and no salt (RFC 5869). Different values of `purpose`
// give unrelated keys. Returns 1 on success.
int psk_hkdf(const uint8_t *secret, size_t secret_bytes, const char *purpose, uint8_t *out, size_t out_bytes);

// Returns the expiry time of the first certificate in a PEM text, in seconds since 1970. Returns -1 if the
// text contains no certificate.
int64_t pem_certificate_end(const void *text, size_t bytes);

// The parameters for certificate_issue. A certificate that is not a CA is valid for both clients and servers.
// It is signed with `authority_key`, whose certificate must be among `authorities`. Both are PEM texts.
typedef struct {
    int64_t end;         // The expiry time in seconds since 1970. Validity always starts in 1970.
    int is_authority;    // Whether to create a self-signed CA certificate.
    peer_tls_text authorities, authority_key;
} certificate_order;

// Issues a certificate for `name`. Writes the certificate and then its private key to `out`, as
// zero-terminated PEM text. The key is derived from `seed`, which has PEER_TLS_KEY_BYTES bytes. Returns a
// peer_tls_trouble.
int certificate_issue(certificate_order order, const char *name, const uint8_t *seed, uint8_t *out,
                      int out_bytes);

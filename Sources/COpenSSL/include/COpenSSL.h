// TLS 1.3 between holders of one secret, or of certificates of one authority, for sockets that never block.
//
// Everything of OpenSSL that the agents' links need, behind plain functions: macros, C callbacks and the
// thread's error queue stay in COpenSSL.c, and no OpenSSL type is seen by Swift. A context may be shared by
// threads; a channel belongs to one thread.
#pragma once

#include <stddef.h>
#include <stdint.h>

#define PEER_TLS_KEY_BYTES 32
#define PEER_TLS_FINGERPRINT_BYTES 32
#define PEER_TLS_MAX_IDENTITY_BYTES 128
#define PEER_TLS_MAX_KEYS 2
#define PEER_TLS_MAX_RETIRED 64
// How long a certificate is still accepted after its end, and before its beginning.
#define PEER_TLS_GRACE_SECONDS (7 * 24 * 3600)

typedef struct peer_tls_context peer_tls_context;
typedef struct peer_tls_channel peer_tls_channel;

// What a call on a channel came to. A count of bytes is positive.
enum peer_tls_result {
    PEER_TLS_DONE = 0,
    PEER_TLS_WANT_READ = -1,   // call again once the socket is readable
    PEER_TLS_WANT_WRITE = -2,  // call again once the socket is writable
    PEER_TLS_CLOSED = -3,      // the other side ended the connection, with or without saying so
    PEER_TLS_LOST = -4,        // the socket failed: peer_tls_errno
    PEER_TLS_FAILED = -5,      // the TLS protocol failed: peer_tls_reason, peer_tls_failure
};

// Why a channel failed, as far as it can be known; valid after PEER_TLS_FAILED.
enum peer_tls_failure {
    PEER_TLS_NOT_TLS = 1,       // what came in is no TLS 1.3, or no sound one
    PEER_TLS_NO_SECRET = 2,     // sound TLS from somebody who offers no shared secret
    PEER_TLS_OTHER_SECRET = 3,  // a shared secret, but not ours
    PEER_TLS_REFUSED_US = 4,    // the other side sent an alert: it does not accept our proof
    PEER_TLS_NO_CERTIFICATE = 5,     // neither our secret nor a certificate
    PEER_TLS_OTHER_CERTIFICATE = 6,  // a certificate that is not good enough: peer_tls_reason
    PEER_TLS_RETIRED_SECRET = 7,     // a shared secret that is no longer ours
    PEER_TLS_RETIRED_OURS = 8,       // the other side says that of our secret, without any proof
};

// Why files don't make a proof.
enum peer_tls_trouble {
    PEER_TLS_SOUND = 0,
    PEER_TLS_BAD_CERTIFICATE = 1,
    PEER_TLS_BAD_KEY = 2,
    PEER_TLS_OTHER_KEY = 3,       // the key is not the certificate's
    PEER_TLS_BAD_AUTHORITIES = 4,
    PEER_TLS_NOT_TRUSTED = 5,     // peers would not accept it: the reason says why
    PEER_TLS_OTHER_NAME = 6,      // it does not name this node
};

typedef struct { const void *start; size_t bytes; } peer_tls_text;

// Makes a context that accepts nobody yet. NULL when OpenSSL refuses; `reason` (of `reason_bytes`) then
// says why.
peer_tls_context *peer_tls_context_new(char *reason, size_t reason_bytes);

// Both sides prove that they hold `key`. `identity` names it in clear text on the wire, so it must not give
// it away. A dialler offers the first key; a listener accepts each of the first PEER_TLS_MAX_KEYS.
void peer_tls_use_key(peer_tls_context *context, const uint8_t *identity, size_t identity_bytes,
                      const uint8_t *key);

// A listener without a certificate answers this identity with an alert of its own, unless it has its key.
void peer_tls_retire_key(peer_tls_context *context, const uint8_t *identity, size_t identity_bytes);

// Both sides prove themselves by certificates: texts of PEM form, judged as a peer would judge them. With a
// key besides, either will do. `end` is when the first in the chain ends, in seconds since 1970. Returns a
// peer_tls_trouble.
int peer_tls_use_certificate(peer_tls_context *context, peer_tls_text certificate, peer_tls_text key,
                             peer_tls_text authorities, const char *name, int64_t *end, char *reason,
                             size_t reason_bytes);
void peer_tls_context_free(peer_tls_context *context);

// Makes a channel over a connected, non-blocking socket; the socket stays the caller's and MUST outlive the
// channel. `dials` is 1 for the side that connected. NULL when memory is out.
peer_tls_channel *peer_tls_channel_new(peer_tls_context *context, int socket, int dials);
void peer_tls_channel_free(peer_tls_channel *channel);

// One step of the handshake. PEER_TLS_DONE means that the other side has proven itself.
int peer_tls_handshake(peer_tls_channel *channel);

// Whether the other side may bear this name: its certificate says so, or it holds the key, which names
// nobody.
int peer_tls_may_be(const peer_tls_channel *channel, const char *name);

// Which of the context's keys the handshake used, counted from 0; -1 when it used certificates.
int peer_tls_key_used(const peer_tls_channel *channel);

// SHA-256 of the public key in our certificate, and in the other side's. 0 when there is none.
int peer_tls_own_fingerprint(const peer_tls_context *context, uint8_t *out);
int peer_tls_peer_fingerprint(const peer_tls_channel *channel, uint8_t *out);

// Whether our certificate's subject has exactly this common name.
int peer_tls_has_common_name(const peer_tls_context *context, const char *name);

// Bytes read or written (at least one), or a peer_tls_result. A write that wants more MUST be repeated with
// the same bytes first; the buffer may have moved.
int peer_tls_read(peer_tls_channel *channel, void *buffer, int length);
int peer_tls_write(peer_tls_channel *channel, const void *buffer, int length);

// Says goodbye if the socket takes it at once; never waits for the answer.
void peer_tls_close(peer_tls_channel *channel);

int peer_tls_failure(const peer_tls_channel *channel);
int peer_tls_errno(const peer_tls_channel *channel);
const char *peer_tls_reason(const peer_tls_channel *channel);

// HKDF with SHA-256 (RFC 5869), no salt: one secret gives unrelated keys for unrelated `purpose`s. 1 when
// done.
int psk_hkdf(const uint8_t *secret, size_t secret_bytes, const char *purpose, uint8_t *out, size_t out_bytes);

// When the first certificate in a text of PEM form ends, in seconds since 1970; -1 when there is none.
int64_t pem_certificate_end(const void *text, size_t bytes);

typedef struct {
    int64_t end;         // seconds since 1970, when it begins
    int is_authority;    // signs itself; else it is for clients and servers, and signed by:
    peer_tls_text authorities, authority_key;
} certificate_order;

// Writes a certificate for `name` and then its key, in PEM form and with a zero behind. The key follows from
// `seed`, of PEER_TLS_KEY_BYTES. Returns a peer_tls_trouble.
int certificate_issue(certificate_order order, const char *name, const uint8_t *seed, uint8_t *out,
                      int out_bytes);

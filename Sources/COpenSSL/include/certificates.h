// The certificates with which Postgres speaks TLS: making them, and checking those of an operator.
#pragma once

#include "COpenSSL.h"

// Who holds a certificate or signs one. The key follows from `seed`, of PEER_TLS_KEY_BYTES.
typedef struct {
    const uint8_t *seed;
    const char *name;
} certificate_party;

enum certificate_use { CERTIFICATE_AUTHORITY, CERTIFICATE_SERVER, CERTIFICATE_CLIENT };

// These three write PEM with a zero behind, and return 0 when they fail.

// The certificate is valid from 1970 until `end`, in seconds since then. `alternatives` is empty, or like
// "DNS:db,IP:10.0.0.1". That of an authority has the same bytes each time.
int certificate_write(enum certificate_use use, certificate_party holder, certificate_party issuer,
                      const char *alternatives, int64_t end, char *out, int out_bytes);
int certificate_write_key(const uint8_t *seed, char *out, int out_bytes);
// A revocation list that revokes nothing.
int certificate_write_empty_list(certificate_party issuer, int64_t end, char *out, int out_bytes);

// Loads the two files as a server does; with a NULL `key` only the first. Returns a peer_tls_trouble.
int certificate_check_files(const char *certificate, const char *key, char *reason, size_t reason_bytes);

// Counts the certificates and the revocation lists in a text. 0 when something in it is damaged.
int certificate_count(peer_tls_text text, int *certificates, int *lists);

// Shakes hands with the Postgres behind a connected, blocking socket. 1 when it presents the first
// certificate of the file `certificate`, and asks for one of exactly the authorities in the other file.
int certificate_is_served(int socket, const char *certificate, const char *authorities);

enum certificate_handshake {
    HANDSHAKE_SILENCE,
    HANDSHAKE_DECLINED,
    HANDSHAKE_REFUSED,
    HANDSHAKE_FAILED,
    HANDSHAKE_OUT_OF_DATE,
    HANDSHAKE_DONE,
};

// Shakes hands with the Postgres behind a connected, blocking socket, and looks at the dates of what it presents.
// Writes `reason` for HANDSHAKE_FAILED and HANDSHAKE_OUT_OF_DATE.
enum certificate_handshake certificate_shake_hands(int socket, char *reason, size_t reason_bytes);

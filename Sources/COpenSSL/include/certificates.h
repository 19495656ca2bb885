// Functions that create the TLS certificates for Postgres, and that check certificates supplied by an
// operator.
#pragma once

#include "COpenSSL.h"

// The subject or the issuer of a certificate. Its private key is derived from `seed`, which has
// PEER_TLS_KEY_BYTES bytes.
typedef struct {
    const uint8_t *seed;
    const char *name;
} certificate_party;

enum certificate_use { CERTIFICATE_AUTHORITY, CERTIFICATE_SERVER, CERTIFICATE_CLIENT };

// The three certificate_write functions write zero-terminated PEM text to `out`, and return 0 on failure.

// Writes a certificate that is valid from 1970 until `end`, given in seconds since 1970. `alternatives` lists
// the subject alternative names, such as "DNS:db,IP:10.0.0.1", or is empty. A CA certificate is
// deterministic: the same arguments always give the same bytes.
int certificate_write(enum certificate_use use, certificate_party holder, certificate_party issuer,
                      const char *alternatives, int64_t end, char *out, int out_bytes);
int certificate_write_key(const uint8_t *seed, char *out, int out_bytes);
// Writes a certificate revocation list that has no entries.
int certificate_write_empty_list(certificate_party issuer, int64_t end, char *out, int out_bytes);

// Checks that a TLS server could load the files at the paths `certificate` and `key`. If `key` is NULL, only
// the certificate is checked. Returns a peer_tls_trouble.
int certificate_check_files(const char *certificate, const char *key, char *reason, size_t reason_bytes);

// Counts the certificates and the revocation lists in a PEM text. Returns 0 if any part of the text cannot be
// parsed.
int certificate_count(peer_tls_text text, int *certificates, int *lists);

// Performs a TLS handshake with Postgres over a connected, blocking socket, to check that Postgres has loaded
// the given files. Returns 1 if Postgres presents the first certificate in the file `certificate`, and
// requests a client certificate from exactly the CAs in the file `authorities`.
int certificate_is_served(int socket, const char *certificate, const char *authorities);

// The result of certificate_shake_hands. SILENCE means that the server gave no answer, and DECLINED that it
// does not offer TLS. REFUSED means that it sent an error message, as a proxy does that has no server for the
// client.
enum certificate_handshake {
    HANDSHAKE_SILENCE,
    HANDSHAKE_DECLINED,
    HANDSHAKE_REFUSED,
    HANDSHAKE_FAILED,
    HANDSHAKE_OUT_OF_DATE,
    HANDSHAKE_DONE,
};

// Performs a TLS handshake with Postgres over a connected, blocking socket, and checks the validity dates of
// the server's certificate. Writes a message to `reason` for HANDSHAKE_REFUSED, HANDSHAKE_FAILED and
// HANDSHAKE_OUT_OF_DATE.
enum certificate_handshake certificate_shake_hands(int socket, char *reason, size_t reason_bytes);

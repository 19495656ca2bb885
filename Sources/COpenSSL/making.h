// Helper functions for creating certificates. They are shared by the code for the agents' certificates
// (issuing.c) and for Postgres's certificates (certificates.c).
#pragma once

#include "COpenSSL.h"

#include <openssl/x509v3.h>
#include <string.h>

// Creates a P-256 private key from a 32-byte seed. The seed is wrapped in the DER encoding of an ECPrivateKey
// (RFC 5915), and OpenSSL computes the public key.
static inline EVP_PKEY *key_of(const uint8_t *seed) {
    static const uint8_t head[] = {0x30, 0x31, 0x02, 0x01, 0x01, 0x04, 0x20};
    static const uint8_t curve[] = {0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07};
    uint8_t encoded[sizeof head + PEER_TLS_KEY_BYTES + sizeof curve];
    memcpy(encoded, head, sizeof head);
    memcpy(encoded + sizeof head, seed, PEER_TLS_KEY_BYTES);
    memcpy(encoded + sizeof head + PEER_TLS_KEY_BYTES, curve, sizeof curve);
    encoded[sizeof head] &= 0x7f;  // Clear the top bit, so that the key is less than the order of the curve.
    const uint8_t *start = encoded;
    EVP_PKEY *key = d2i_PrivateKey(EVP_PKEY_EC, NULL, &start, sizeof encoded);
    OPENSSL_cleanse(encoded, sizeof encoded);
    return key;
}

static inline int extend(X509 *made, int what, const char *value) {
    X509_EXTENSION *extension = X509V3_EXT_nconf_nid(NULL, NULL, what, value);
    int done = extension && X509_add_ext(made, extension, -1);
    X509_EXTENSION_free(extension);
    return done;
}

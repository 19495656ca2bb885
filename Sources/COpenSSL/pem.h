// Helper functions for reading PEM text from memory.
#pragma once

#include "COpenSSL.h"

#include <limits.h>
#include <openssl/pem.h>

// A password callback that supplies no password, so that loading an encrypted key fails. OpenSSL's default
// callback would prompt on a terminal, which a service does not have.
static inline int no_password(char *buffer, int bytes, int writes, void *argument) {
    (void)buffer, (void)bytes, (void)writes, (void)argument;
    return 0;
}

static inline BIO *reader(peer_tls_text text) {
    return text.bytes <= INT_MAX ? BIO_new_mem_buf(text.start, (int)text.bytes) : NULL;
}

static inline EVP_PKEY *read_key(peer_tls_text text) {
    BIO *source = reader(text);
    EVP_PKEY *key = source ? PEM_read_bio_PrivateKey(source, NULL, no_password, NULL) : NULL;
    BIO_free(source);
    return key;
}

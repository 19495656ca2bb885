// This file loads OpenSSL at run time, and implements the cryptographic helpers that need no TLS connection.
#define _GNU_SOURCE
#include "library.h"

#include <dlfcn.h>
#include <pthread.h>
#include <string.h>

#define DIGEST_TEXT_BYTES 44

struct library openssl;
static bool is_loaded;

static void load(void) {
    void *handle = dlopen("libssl.so.3", RTLD_NOW);
#define FIND(name) && (openssl.name = dlsym(handle, #name)) != NULL
    is_loaded = handle != NULL FUNCTIONS(FIND);
}

bool tls_load(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, load);
    return is_loaded;
}

bool tls_hmac(const uint8_t *key, size_t key_bytes, const uint8_t *text, size_t bytes, uint8_t *code) {
    return openssl.HMAC(openssl.EVP_sha256(), key, (int)key_bytes, text, bytes, code, NULL) != NULL;
}

bool tls_equal(const uint8_t *left, const uint8_t *right, size_t bytes) {
    return openssl.CRYPTO_memcmp(left, right, bytes) == 0;
}

size_t tls_encode_base64(const uint8_t *bytes, size_t count, uint8_t *out) {
    return (size_t)openssl.EVP_EncodeBlock(out, bytes, (int)count);
}

bool tls_decode_digest(const uint8_t *text, size_t bytes, uint8_t *digest) {
    uint8_t padded[TLS_DIGEST_BYTES + 1];
    bool done = bytes == DIGEST_TEXT_BYTES && openssl.EVP_DecodeBlock(padded, text, (int)bytes) == sizeof padded;
    if (done) memcpy(digest, padded, TLS_DIGEST_BYTES);
    explicit_bzero(padded, sizeof padded);
    return done;
}

bool tls_prove_again(const uint8_t *stored_key, const uint8_t *first, size_t first_bytes, const uint8_t *first_proof,
                     const uint8_t *second, size_t second_bytes, uint8_t *second_proof) {
    uint8_t key[TLS_DIGEST_BYTES] = {0}, stored[TLS_DIGEST_BYTES];
    bool done = tls_hmac(stored_key, TLS_DIGEST_BYTES, first, first_bytes, key);
    for (size_t at = 0; at < sizeof key; at++) key[at] ^= first_proof[at];
    done = done && openssl.SHA256(key, sizeof key, stored) && tls_equal(stored, stored_key, sizeof stored) &&
           tls_hmac(stored_key, TLS_DIGEST_BYTES, second, second_bytes, second_proof);
    for (size_t at = 0; done && at < sizeof key; at++) second_proof[at] ^= key[at];
    explicit_bzero(key, sizeof key);
    explicit_bzero(stored, sizeof stored);
    return done;
}

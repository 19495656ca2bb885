// Creates the TLS certificates for Postgres, with all the extensions that strict verifiers require (RFC
// 5280).
#include "certificates.h"
#include "making.h"

#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rand.h>

#define IDENTIFIER_BYTES 20
#define SERIAL_BYTES 16

static ASN1_OCTET_STRING *identifier_of(EVP_PKEY *key) {
    uint8_t *point = NULL, digest[SHA256_DIGEST_LENGTH];
    size_t bytes = EVP_PKEY_get1_encoded_public_key(key, &point);
    ASN1_OCTET_STRING *made = bytes && SHA256(point, bytes, digest) ? ASN1_OCTET_STRING_new() : NULL;
    OPENSSL_free(point);
    if (made && ASN1_OCTET_STRING_set(made, digest, IDENTIFIER_BYTES)) return made;
    ASN1_OCTET_STRING_free(made);
    return NULL;
}

static AUTHORITY_KEYID *authority_identifier_of(EVP_PKEY *key) {
    AUTHORITY_KEYID *made = AUTHORITY_KEYID_new();
    if (made && (made->keyid = identifier_of(key))) return made;
    AUTHORITY_KEYID_free(made);
    return NULL;
}

static int set_name(X509_NAME *name, const char *text) {
    return X509_NAME_add_entry_by_NID(name, NID_commonName, MBSTRING_UTF8, (const uint8_t *)text, -1, -1, 0);
}

// Sets a certificate's serial number and its subject and authority key identifiers. A CA certificate takes
// its serial number from its key identifier, which is unique because an issuer signs each CA only once. Other
// certificates get a random serial number.
static int identify(X509 *made, int is_authority, EVP_PKEY *key, EVP_PKEY *signer) {
    ASN1_OCTET_STRING *own = identifier_of(key);
    AUTHORITY_KEYID *issuer = authority_identifier_of(signer);
    uint8_t serial[SERIAL_BYTES] = {0};
    int done = own && issuer && (is_authority || RAND_bytes(serial, sizeof serial) == 1);
    if (done && is_authority) memcpy(serial, ASN1_STRING_get0_data(own), sizeof serial);
    serial[0] = (serial[0] & 0x3f) | 0x40;
    done = done && ASN1_STRING_set(X509_get_serialNumber(made), serial, sizeof serial) &&
           X509_add1_ext_i2d(made, NID_subject_key_identifier, own, 0, 0) == 1 &&
           X509_add1_ext_i2d(made, NID_authority_key_identifier, issuer, 0, 0) == 1;
    ASN1_OCTET_STRING_free(own);
    AUTHORITY_KEYID_free(issuer);
    return done;
}

// Adds the extensions that define what the certificate may be used for. A CA certificate has no path length
// limit, because after a rotation of the secret each CA signs its successor, which lengthens the chain.
static int allow(X509 *made, enum certificate_use use, const char *alternatives) {
    if (use == CERTIFICATE_AUTHORITY)
        return extend(made, NID_basic_constraints, "critical,CA:TRUE") &&
               extend(made, NID_key_usage, "critical,keyCertSign,cRLSign");
    return extend(made, NID_basic_constraints, "critical,CA:FALSE") &&
           extend(made, NID_key_usage, "critical,digitalSignature") &&
           extend(made, NID_ext_key_usage, use == CERTIFICATE_SERVER ? "serverAuth" : "clientAuth") &&
           (!*alternatives || extend(made, NID_subject_alt_name, alternatives));
}

// Computes a deterministic ECDSA signature, whose nonce is HMAC-SHA512(seed, digest) modulo the order of the
// curve. As in RFC 6979, which OpenSSL 3.0 does not implement, the nonce is secret and is never used for a
// different digest.
static ECDSA_SIG *repeatable_signature(const uint8_t *digest, EVP_PKEY *key, const uint8_t *seed) {
    uint8_t nonce[SHA512_DIGEST_LENGTH];
    EC_GROUP *curve = EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1);
    EC_POINT *point = curve ? EC_POINT_new(curve) : NULL;
    BN_CTX *room = BN_CTX_secure_new();
    BIGNUM *d = NULL, *k = BN_secure_new(), *z = BN_new(), *r = BN_new(), *s = BN_secure_new();
    ECDSA_SIG *made = ECDSA_SIG_new();
    int done = point && room && k && z && r && s && made &&
               EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_PRIV_KEY, &d) &&
               HMAC(EVP_sha512(), seed, PEER_TLS_KEY_BYTES, digest, SHA256_DIGEST_LENGTH, nonce, NULL) &&
               BN_bin2bn(nonce, sizeof nonce, k) && BN_bin2bn(digest, SHA256_DIGEST_LENGTH, z);
    if (done) {
        const BIGNUM *n = EC_GROUP_get0_order(curve);
        BN_set_flags(k, BN_FLG_CONSTTIME);
        BN_set_flags(d, BN_FLG_CONSTTIME);
        // Compute the ECDSA signature: r = (kG).x and s = (z + rd) / k.
        done = BN_nnmod(k, k, n, room) && EC_POINT_mul(curve, point, k, NULL, NULL, room) &&
               EC_POINT_get_affine_coordinates(curve, point, r, NULL, room) && BN_nnmod(r, r, n, room) &&
               BN_mod_mul(s, r, d, n, room) && BN_mod_add(s, s, z, n, room) &&
               BN_mod_inverse(k, k, n, room) && BN_mod_mul(s, s, k, n, room) && ECDSA_SIG_set0(made, r, s);
    }
    if (!done) BN_free(r), BN_clear_free(s), ECDSA_SIG_free(made);
    OPENSSL_cleanse(nonce, sizeof nonce);
    BN_clear_free(d), BN_clear_free(k), BN_free(z);
    BN_CTX_free(room), EC_POINT_free(point), EC_GROUP_free(curve);
    return done ? made : NULL;
}

// Replaces the certificate's signature with a deterministic signature, so that every member creates an
// identical certificate. OpenSSL then verifies the new signature.
static int sign_repeatably(X509 *made, EVP_PKEY *key, const uint8_t *seed) {
    uint8_t *body = NULL, *encoded = NULL, digest[SHA256_DIGEST_LENGTH];
    int bytes = i2d_re_X509_tbs(made, &body);
    ECDSA_SIG *signature =
        bytes > 0 && SHA256(body, (size_t)bytes, digest) ? repeatable_signature(digest, key, seed) : NULL;
    bytes = signature ? i2d_ECDSA_SIG(signature, &encoded) : 0;
    const ASN1_BIT_STRING *place;
    X509_get0_signature(&place, NULL, made);
    int done = bytes > 0 && ASN1_BIT_STRING_set((ASN1_BIT_STRING *)place, encoded, bytes) &&
               X509_verify(made, key) == 1;
    OPENSSL_free(body), OPENSSL_free(encoded), ECDSA_SIG_free(signature);
    return done;
}

// Copies the content of `text` to `out` as a C string, if `done` is true and the content fits. Always frees
// `text`. Returns whether the content was copied.
static int hand_over(int done, BIO *text, char *out, int out_bytes) {
    int count = done && BIO_pending(text) < out_bytes ? BIO_read(text, out, out_bytes) : 0;
    if (count > 0) out[count] = 0;
    BIO_free(text);
    ERR_clear_error();
    return count > 0;
}

int certificate_write(enum certificate_use use, certificate_party holder, certificate_party issuer,
                      const char *alternatives, int64_t end, char *out, int out_bytes) {
    EVP_PKEY *key = key_of(holder.seed), *signer = key_of(issuer.seed);
    X509 *made = X509_new();
    BIO *text = BIO_new(BIO_s_mem());
    int is_authority = use == CERTIFICATE_AUTHORITY;
    int done = key && signer && made && text && X509_set_version(made, X509_VERSION_3) &&
               X509_set_pubkey(made, key) && ASN1_TIME_set(X509_getm_notBefore(made), 0) &&
               ASN1_TIME_set(X509_getm_notAfter(made), end) &&
               set_name(X509_get_subject_name(made), holder.name) &&
               set_name(X509_get_issuer_name(made), issuer.name) && allow(made, use, alternatives) &&
               identify(made, is_authority, key, signer) && X509_sign(made, signer, EVP_sha256()) &&
               (!is_authority || sign_repeatably(made, signer, issuer.seed)) &&
               PEM_write_bio_X509(text, made);
    X509_free(made), EVP_PKEY_free(key), EVP_PKEY_free(signer);
    return hand_over(done, text, out, out_bytes);
}

int certificate_write_key(const uint8_t *seed, char *out, int out_bytes) {
    EVP_PKEY *key = key_of(seed);
    BIO *text = BIO_new(BIO_s_secmem());
    int done = key && text && PEM_write_bio_PrivateKey(text, key, NULL, NULL, 0, NULL, NULL);
    EVP_PKEY_free(key);
    return hand_over(done, text, out, out_bytes);
}

int certificate_write_empty_list(certificate_party issuer, int64_t end, char *out, int out_bytes) {
    EVP_PKEY *key = key_of(issuer.seed);
    AUTHORITY_KEYID *identifier = key ? authority_identifier_of(key) : NULL;
    X509_CRL *made = X509_CRL_new();
    ASN1_TIME *first = ASN1_TIME_set(NULL, 0), *last = ASN1_TIME_set(NULL, end);
    X509_NAME *name = X509_NAME_new();
    BIO *text = BIO_new(BIO_s_mem());
    int done = identifier && made && first && last && name && text && set_name(name, issuer.name) &&
               X509_CRL_set_version(made, X509_CRL_VERSION_2) && X509_CRL_set_issuer_name(made, name) &&
               X509_CRL_set1_lastUpdate(made, first) && X509_CRL_set1_nextUpdate(made, last) &&
               X509_CRL_add1_ext_i2d(made, NID_authority_key_identifier, identifier, 0, 0) == 1 &&
               X509_CRL_sign(made, key, EVP_sha256()) && PEM_write_bio_X509_CRL(text, made);
    X509_NAME_free(name), ASN1_TIME_free(first), ASN1_TIME_free(last);
    X509_CRL_free(made), AUTHORITY_KEYID_free(identifier), EVP_PKEY_free(key);
    return hand_over(done, text, out, out_bytes);
}

// Creates the certificates with which agents authenticate. The keys use the curve P-256 and not Ed25519,
// because an Ed25519 signature specifies no hash function, and Postgres needs one for SCRAM channel binding.
#include "COpenSSL.h"
#include "making.h"
#include "pem.h"

#include <openssl/err.h>

static int describe(X509 *made, const certificate_order *order, const char *name, EVP_PKEY *key) {
    BIGNUM *serial = BN_new();
    int done = serial && BN_rand(serial, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
               BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(made)) &&
               X509_set_version(made, X509_VERSION_3) && X509_set_pubkey(made, key) &&
               ASN1_TIME_set(X509_getm_notBefore(made), 0) &&
               ASN1_TIME_set(X509_getm_notAfter(made), order->end) &&
               X509_NAME_add_entry_by_NID(X509_get_subject_name(made), NID_commonName, MBSTRING_UTF8,
                                          (const uint8_t *)name, -1, -1, 0);
    BN_free(serial);
    return done;
}

static int sign_as_authority(X509 *made, EVP_PKEY *key) {
    return extend(made, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") &&
           extend(made, NID_key_usage, "critical,keyCertSign") &&
           X509_set_issuer_name(made, X509_get_subject_name(made)) && X509_sign(made, key, NULL);
}

// Returns the certificate in the PEM text `certificates` that matches the private key `key`, or NULL if none
// matches.
static X509 *owner_of(EVP_PKEY *key, peer_tls_text certificates) {
    BIO *source = reader(certificates);
    X509 *one = NULL;
    while (source && (one = PEM_read_bio_X509(source, NULL, no_password, NULL)) &&
           !X509_check_private_key(one, key))
        X509_free(one);
    BIO_free(source);
    return one;
}

static int sign_as_member(X509 *made, const certificate_order *order) {
    EVP_PKEY *key = read_key(order->authority_key);
    X509 *authority = key ? owner_of(key, order->authorities) : NULL;
    int trouble = !key ? PEER_TLS_BAD_KEY : !authority ? PEER_TLS_OTHER_KEY : PEER_TLS_BAD_CERTIFICATE;
    if (authority && extend(made, NID_basic_constraints, "critical,CA:FALSE") &&
        extend(made, NID_ext_key_usage, "serverAuth,clientAuth") &&
        X509_set_issuer_name(made, X509_get_subject_name(authority)) && X509_sign(made, key, NULL))
        trouble = PEER_TLS_SOUND;
    X509_free(authority);
    EVP_PKEY_free(key);
    return trouble;
}

static int write_out(X509 *made, EVP_PKEY *key, uint8_t *out, int out_bytes) {
    BIO *text = BIO_new(BIO_s_secmem());
    int done = text && PEM_write_bio_X509(text, made) &&
               PEM_write_bio_PrivateKey(text, key, NULL, NULL, 0, NULL, NULL) && BIO_pending(text) < out_bytes;
    int count = done ? BIO_read(text, out, out_bytes) : 0;
    if (count > 0) out[count] = 0;
    BIO_free(text);
    return count > 0;
}

int certificate_issue(certificate_order order, const char *name, const uint8_t *seed, uint8_t *out,
                      int out_bytes) {
    EVP_PKEY *key = key_of(seed);
    X509 *made = X509_new();
    int trouble = PEER_TLS_BAD_CERTIFICATE;
    if (key && made && describe(made, &order, name, key)) {
        if (!order.is_authority)
            trouble = sign_as_member(made, &order);
        else if (sign_as_authority(made, key))
            trouble = PEER_TLS_SOUND;
    }
    if (trouble == PEER_TLS_SOUND && !write_out(made, key, out, out_bytes)) trouble = PEER_TLS_BAD_CERTIFICATE;
    X509_free(made);
    EVP_PKEY_free(key);
    ERR_clear_error();
    return trouble;
}

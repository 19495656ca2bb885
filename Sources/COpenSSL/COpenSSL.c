// Implements TLS 1.3 for the connections between agents, on top of OpenSSL. Peers authenticate with
// certificates, or with a pre-shared key that is derived from the cluster secret. COpenSSL.h documents the
// public functions.
#include "COpenSSL.h"
#include "pem.h"

#include <errno.h>
#include <limits.h>
#include <openssl/bio.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/kdf.h>
#include <openssl/params.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>

// Only one cipher suite is enabled, because a pre-shared key is bound to the hash function of one suite. Both
// sides are always Matriarch agents, so no other suite is needed.
#define SUITE_NAME "TLS_AES_128_GCM_SHA256"
static const unsigned char SUITE_ID[2] = {0x13, 0x01};

// The session ID context. When peer verification is enabled, OpenSSL requires this value to be set, and to be
// the same in the SSL_CTX and in the session of the pre-shared key.
static const unsigned char SESSION_CONTEXT[] = "matriarch";

// When OpenSSL receives a TLS alert, it reports the alert's number plus this offset as the error's reason
// code.
#define RECEIVED_ALERT_BASE 1000

// The public name of a pre-shared key, which the client sends unencrypted in the handshake.
typedef struct {
    uint8_t text[PEER_TLS_MAX_IDENTITY_BYTES];
    size_t bytes;
} key_identity;

struct peer_tls_context {
    SSL_CTX *ssl;
    BIO_METHOD *socket_method;
    key_identity identities[PEER_TLS_MAX_KEYS];
    uint8_t keys[PEER_TLS_MAX_KEYS][PEER_TLS_KEY_BYTES];
    int key_count;
    key_identity retired[PEER_TLS_MAX_RETIRED];
    int retired_count;
    int has_certificate;
};

struct peer_tls_channel {
    peer_tls_context *context;
    SSL *ssl;
    int socket;
    int saw_end;
    int io_errno;
    int offered;        // Whether the client offered a key identity to this server, which has a key.
    int offered_ours;   // Whether the offered identity matches one of the context's keys.
    int offered_retired;
    int key;            // The index of the offered key in the context's `keys`.
    int failure;
    char reason[160];
};

// ── A socket BIO that avoids SIGPIPE, which OpenSSL's own BIO raises because it uses write(2) ──

static int socket_write(BIO *bio, const char *data, int length) {
    peer_tls_channel *channel = BIO_get_data(bio);
    ssize_t sent;
    BIO_clear_retry_flags(bio);
    do
        sent = send(channel->socket, data, (size_t)length, MSG_NOSIGNAL);
    while (sent < 0 && errno == EINTR);
    if (sent < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
        BIO_set_retry_write(bio);
    else if (sent < 0)
        channel->io_errno = errno;
    return (int)sent;
}

static int socket_read(BIO *bio, char *data, int length) {
    peer_tls_channel *channel = BIO_get_data(bio);
    ssize_t got;
    BIO_clear_retry_flags(bio);
    do
        got = recv(channel->socket, data, (size_t)length, 0);
    while (got < 0 && errno == EINTR);
    if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
        BIO_set_retry_read(bio);
    else if (got < 0)
        channel->io_errno = errno;
    else if (got == 0)
        channel->saw_end = 1;
    return (int)got;
}

static long socket_control(BIO *bio, int command, long number, void *pointer) {
    peer_tls_channel *channel = BIO_get_data(bio);
    (void)number;
    (void)pointer;
    switch (command) {
    case BIO_CTRL_EOF:
        return channel->saw_end;
    case BIO_CTRL_FLUSH:
        return 1;
    default:
        return 0;
    }
}

static BIO_METHOD *make_socket_method(void) {
    BIO_METHOD *method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "non-blocking socket");
    if (method == NULL) return NULL;
    if (!BIO_meth_set_write(method, socket_write) || !BIO_meth_set_read(method, socket_read) ||
        !BIO_meth_set_ctrl(method, socket_control)) {
        BIO_meth_free(method);
        return NULL;
    }
    return method;
}

// ── Pre-shared keys ──

// Creates the session object that holds the pre-shared key for one handshake. Connections cannot share the
// object, because OpenSSL modifies it.
static SSL_SESSION *session_of(const peer_tls_channel *channel, SSL *ssl) {
    const uint8_t *key = channel->context->keys[channel->key];
    const SSL_CIPHER *suite = SSL_CIPHER_find(ssl, SUITE_ID);
    SSL_SESSION *session = SSL_SESSION_new();
    if (session == NULL) return NULL;
    if (suite == NULL || !SSL_SESSION_set1_master_key(session, key, PEER_TLS_KEY_BYTES) ||
        !SSL_SESSION_set_cipher(session, suite) ||
        !SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION) ||
        !SSL_SESSION_set1_id_context(session, SESSION_CONTEXT, sizeof SESSION_CONTEXT)) {
        SSL_SESSION_free(session);
        return NULL;
    }
    return session;
}

// The client's callback, which gives OpenSSL the pre-shared key to offer. The client always offers the
// context's first key.
static int offer_key(SSL *ssl, const EVP_MD *digest, const unsigned char **identity, size_t *identity_bytes,
                     SSL_SESSION **session) {
    peer_tls_channel *channel = SSL_get_app_data(ssl);
    (void)digest;  // The digest is always SHA-256, because only one cipher suite is enabled.
    *session = NULL;
    if (channel->context->key_count == 0) return 1;
    *session = session_of(channel, ssl);
    *identity = channel->context->identities[0].text;
    *identity_bytes = channel->context->identities[0].bytes;
    return *session != NULL;
}

// Returns the index of `identity` in `list`, or -1 if the list does not contain it.
static int place_of(const unsigned char *identity, size_t bytes, const key_identity *list, int count) {
    for (int place = 0; place < count; place++)
        if (bytes == list[place].bytes && CRYPTO_memcmp(identity, list[place].text, bytes) == 0) return place;
    return -1;
}

// The server's callback, which finds the pre-shared key for the identity that the client offered. An unknown
// identity is not an error at this point. The handshake continues without a key, and fails later if this side
// has no certificate.
static int find_key(SSL *ssl, const unsigned char *identity, size_t identity_bytes, SSL_SESSION **session) {
    peer_tls_channel *channel = SSL_get_app_data(ssl);
    const peer_tls_context *context = channel->context;
    *session = NULL;
    if (context->key_count == 0) return 1;
    channel->offered = 1;
    int place = place_of(identity, identity_bytes, context->identities, context->key_count);
    if (place < 0) return 1;
    channel->offered_ours = 1;
    channel->key = place;
    *session = session_of(channel, ssl);
    return *session != NULL;
}

// The server's ClientHello callback, which rejects a key that a rotation has retired with the alert
// access_denied. Without a shared key, an alert is the only way to tell the client that its key is retired,
// and only this callback can choose the alert.
//
// The pre_shared_key extension begins with the length of the identity list and the length of the first
// identity, which take two bytes each (RFC 8446, 4.2.11).
static int refuse_retired_key(SSL *ssl, int *alert, void *argument) {
    peer_tls_channel *channel = SSL_get_app_data(ssl);
    const peer_tls_context *context = channel->context;
    const unsigned char *offer;
    size_t offer_bytes;
    (void)argument;
    if (context->has_certificate || !SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_psk, &offer, &offer_bytes) ||
        offer_bytes < 4)
        return SSL_CLIENT_HELLO_SUCCESS;
    size_t bytes = (size_t)offer[2] << 8 | offer[3];
    if (bytes > offer_bytes - 4 || place_of(offer + 4, bytes, context->identities, context->key_count) >= 0 ||
        place_of(offer + 4, bytes, context->retired, context->retired_count) < 0)
        return SSL_CLIENT_HELLO_SUCCESS;
    channel->offered_retired = 1;
    *alert = SSL_AD_ACCESS_DENIED;
    return SSL_CLIENT_HELLO_ERROR;
}

// ── Certificates ──

// Rejects every certificate. This callback is installed as long as this side has no certificate of its own.
// Without it, a client would accept a server that has an arbitrary certificate and does not know the secret.
static int refuse_certificate(X509_STORE_CTX *store, void *argument) {
    (void)argument;
    X509_STORE_CTX_set_error(store, X509_V_ERR_APPLICATION_VERIFICATION);
    return 0;
}

// Returns whether the current time is within the certificate's validity period, extended at both ends by
// PEER_TLS_GRACE_SECONDS.
static int is_nearly_in_time(const X509 *certificate) {
    time_t early = time(NULL) - PEER_TLS_GRACE_SECONDS, late = time(NULL) + PEER_TLS_GRACE_SECONDS;
    return X509_cmp_time(X509_get0_notAfter(certificate), &early) > 0 &&
           X509_cmp_time(X509_get0_notBefore(certificate), &late) < 0;
}

// A verification callback that tolerates date errors, so that a forgotten renewal or a clock jump does not
// disconnect a working cluster. A certificate is accepted during a grace period before and after its
// validity. A revocation list is used regardless of its dates.
static int forgive_dates(int is_good, X509_STORE_CTX *store) {
    if (is_good) return 1;
    switch (X509_STORE_CTX_get_error(store)) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID:
        if (!is_nearly_in_time(X509_STORE_CTX_get_current_cert(store))) return 0;
        break;
    case X509_V_ERR_CRL_HAS_EXPIRED:
    case X509_V_ERR_CRL_NOT_YET_VALID:
    case X509_V_ERR_UNABLE_TO_GET_CRL:  // Only some of the trusted CAs may have a revocation list.
        break;
    default:
        return 0;
    }
    X509_STORE_CTX_set_error(store, X509_V_OK);
    return 1;
}

static int has_name(X509 *certificate, const char *name) {
    return X509_check_host(certificate, name, 0, X509_CHECK_FLAG_NO_WILDCARDS, NULL) == 1;
}

// Loads this node's certificate chain from PEM text. The first certificate is the node's own, and any others
// are intermediate CA certificates.
static int take_chain(SSL_CTX *ssl, peer_tls_text text) {
    BIO *source = reader(text);
    X509 *certificate;
    int count = 0, taken = 1;
    while (taken && source && (certificate = PEM_read_bio_X509(source, NULL, no_password, NULL)) != NULL) {
        taken = count++ == 0 ? SSL_CTX_use_certificate(ssl, certificate)
                             : (int)SSL_CTX_add1_chain_cert(ssl, certificate);
        X509_free(certificate);
    }
    BIO_free(source);
    return count > 0 && taken;
}

static int take_key(SSL_CTX *ssl, peer_tls_text text) {
    EVP_PKEY *key = read_key(text);
    int trouble = PEER_TLS_BAD_KEY;
    // Check explicitly that the key matches the certificate. SSL_CTX_use_PrivateKey would accept a key of a
    // different algorithm without comparing it to the certificate.
    if (key && !X509_check_private_key(SSL_CTX_get0_certificate(ssl), key))
        trouble = PEER_TLS_OTHER_KEY;
    else if (key && SSL_CTX_use_PrivateKey(ssl, key))
        trouble = PEER_TLS_SOUND;
    EVP_PKEY_free(key);
    return trouble;
}

// Loads the trusted CA certificates and their revocation lists from PEM text. Returns whether at least one
// certificate was loaded.
static int take_authorities(X509_STORE *store, peer_tls_text text) {
    BIO *source = reader(text);
    STACK_OF(X509_INFO) *found = source ? PEM_X509_INFO_read_bio(source, NULL, no_password, NULL) : NULL;
    int count = 0;
    for (int i = 0; i < sk_X509_INFO_num(found); i++) {
        const X509_INFO *one = sk_X509_INFO_value(found, i);
        if (one->x509 && X509_STORE_add_cert(store, one->x509)) count++;
        if (one->crl && X509_STORE_add_crl(store, one->crl))
            X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK);
    }
    sk_X509_INFO_pop_free(found, X509_INFO_free);
    BIO_free(source);
    return count > 0;
}

static int64_t end_of(const X509 *certificate) {
    struct tm end = {0};
    return ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &end) == 1 ? timegm(&end) : INT64_MAX;
}

// Verifies this node's own certificate as a peer would, once as a server certificate and once as a client
// certificate. Returns an X509_V_ code. Lowers `end` to the earliest expiry time in the chain, including the
// CA certificates.
static int judge_own(SSL_CTX *ssl, int64_t *end) {
    static const char *const roles[] = {"ssl_server", "ssl_client"};
    X509_STORE *store = SSL_CTX_get_cert_store(ssl);
    STACK_OF(X509) *chain = NULL;
    int error = X509_V_OK;
    SSL_CTX_get0_chain_certs(ssl, &chain);
    for (int i = 0; i < 2 && error == X509_V_OK; i++) {
        X509_STORE_CTX *check = X509_STORE_CTX_new();
        if (!check || !X509_STORE_CTX_init(check, store, SSL_CTX_get0_certificate(ssl), chain) ||
            !X509_STORE_CTX_set_default(check, roles[i])) {
            error = X509_V_ERR_OUT_OF_MEM;
        } else {
            X509_STORE_CTX_set_verify_cb(check, forgive_dates);
            if (X509_verify_cert(check) != 1) error = X509_STORE_CTX_get_error(check);
            STACK_OF(X509) *way = X509_STORE_CTX_get0_chain(check);
            for (int place = 0; place < sk_X509_num(way); place++) {
                int64_t one = end_of(sk_X509_value(way, place));
                if (one < *end) *end = one;
            }
        }
        X509_STORE_CTX_free(check);
    }
    return error;
}

// ── Context ──

static int configure(SSL_CTX *ssl) {
    SSL_CTX_set_mode(ssl, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                              SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_options(ssl, SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_clear_options(ssl, SSL_OP_ALLOW_NO_DHE_KEX);  // Require a key exchange, for forward secrecy.
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    SSL_CTX_set_cert_verify_callback(ssl, refuse_certificate, NULL);
    SSL_CTX_set_psk_use_session_callback(ssl, offer_key);
    SSL_CTX_set_psk_find_session_callback(ssl, find_key);
    SSL_CTX_set_client_hello_cb(ssl, refuse_retired_key, NULL);
    return SSL_CTX_set_min_proto_version(ssl, TLS1_3_VERSION) &&
           SSL_CTX_set_max_proto_version(ssl, TLS1_3_VERSION) && SSL_CTX_set_ciphersuites(ssl, SUITE_NAME) &&
           SSL_CTX_set1_groups_list(ssl, "X25519") && SSL_CTX_set_num_tickets(ssl, 0) &&
           SSL_CTX_set_max_early_data(ssl, 0) &&
           SSL_CTX_set_session_id_context(ssl, SESSION_CONTEXT, sizeof SESSION_CONTEXT);
}

static void say_why(char *reason, size_t reason_bytes) {
    unsigned long code = ERR_peek_last_error();
    const char *text = code ? ERR_reason_error_string(code) : NULL;
    snprintf(reason, reason_bytes, "%s", text ? text : "unknown error");
    ERR_clear_error();
}

peer_tls_context *peer_tls_context_new(char *reason, size_t reason_bytes) {
    peer_tls_context *context = calloc(1, sizeof *context);
    if (context == NULL) {
        snprintf(reason, reason_bytes, "out of memory");
        return NULL;
    }
    ERR_clear_error();
    context->socket_method = make_socket_method();
    context->ssl = SSL_CTX_new(TLS_method());
    if (context->socket_method == NULL || context->ssl == NULL || !configure(context->ssl)) {
        say_why(reason, reason_bytes);
        peer_tls_context_free(context);
        return NULL;
    }
    return context;
}

static void set_identity(key_identity *identity, const uint8_t *text, size_t bytes) {
    identity->bytes = bytes > PEER_TLS_MAX_IDENTITY_BYTES ? PEER_TLS_MAX_IDENTITY_BYTES : bytes;
    memcpy(identity->text, text, identity->bytes);
}

void peer_tls_use_key(peer_tls_context *context, const uint8_t *identity, size_t identity_bytes,
                      const uint8_t *key) {
    if (context->key_count == PEER_TLS_MAX_KEYS) return;
    set_identity(&context->identities[context->key_count], identity, identity_bytes);
    memcpy(context->keys[context->key_count++], key, PEER_TLS_KEY_BYTES);
}

void peer_tls_retire_key(peer_tls_context *context, const uint8_t *identity, size_t identity_bytes) {
    if (context->retired_count == PEER_TLS_MAX_RETIRED) return;
    set_identity(&context->retired[context->retired_count++], identity, identity_bytes);
}

int peer_tls_use_certificate(peer_tls_context *context, peer_tls_text certificate, peer_tls_text key,
                             peer_tls_text authorities, const char *name, int64_t *end, char *reason,
                             size_t reason_bytes) {
    SSL_CTX *ssl = context->ssl;
    *end = INT64_MAX;
    ERR_clear_error();
    int trouble = take_chain(ssl, certificate) ? take_key(ssl, key) : PEER_TLS_BAD_CERTIFICATE;
    if (trouble == PEER_TLS_SOUND && !take_authorities(SSL_CTX_get_cert_store(ssl), authorities))
        trouble = PEER_TLS_BAD_AUTHORITIES;
    say_why(reason, reason_bytes);
    if (trouble != PEER_TLS_SOUND) return trouble;
    int error = judge_own(ssl, end);
    snprintf(reason, reason_bytes, "%s", X509_verify_cert_error_string(error));
    ERR_clear_error();
    if (error != X509_V_OK) return PEER_TLS_NOT_TRUSTED;
    if (!has_name(SSL_CTX_get0_certificate(ssl), name)) return PEER_TLS_OTHER_NAME;
    SSL_CTX_set_cert_verify_callback(ssl, NULL, NULL);
    SSL_CTX_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, forgive_dates);
    context->has_certificate = 1;
    return PEER_TLS_SOUND;
}

void peer_tls_context_free(peer_tls_context *context) {
    if (context == NULL) return;
    SSL_CTX_free(context->ssl);
    BIO_meth_free(context->socket_method);
    OPENSSL_cleanse(context, sizeof *context);
    free(context);
}

// ── Channel ──

peer_tls_channel *peer_tls_channel_new(peer_tls_context *context, int socket, int dials) {
    peer_tls_channel *channel = calloc(1, sizeof *channel);
    if (channel == NULL) return NULL;
    channel->context = context;
    channel->socket = socket;
    channel->ssl = SSL_new(context->ssl);
    BIO *bio = channel->ssl ? BIO_new(context->socket_method) : NULL;
    if (bio == NULL) {
        peer_tls_channel_free(channel);
        ERR_clear_error();
        return NULL;
    }
    BIO_set_data(bio, channel);
    BIO_set_init(bio, 1);
    SSL_set_bio(channel->ssl, bio, bio);
    SSL_set_app_data(channel->ssl, channel);
    if (dials)
        SSL_set_connect_state(channel->ssl);
    else
        SSL_set_accept_state(channel->ssl);
    return channel;
}

void peer_tls_channel_free(peer_tls_channel *channel) {
    if (channel == NULL) return;
    SSL_free(channel->ssl);
    free(channel);
}

static int fail(peer_tls_channel *channel, int failure, const char *reason) {
    channel->failure = failure;
    snprintf(channel->reason, sizeof channel->reason, "%s", reason);
    return PEER_TLS_FAILED;
}

// Returns whether a received TLS alert means that the peer rejected this side's pre-shared key or
// certificate.
static int refuses_proof(int alert) {
    switch (alert) {
    case SSL_AD_HANDSHAKE_FAILURE:
    case SSL_AD_ILLEGAL_PARAMETER:
    case SSL_AD_DECRYPT_ERROR:
    case SSL_AD_UNKNOWN_PSK_IDENTITY:
    case SSL_AD_BAD_CERTIFICATE:
    case SSL_AD_UNSUPPORTED_CERTIFICATE:
    case SSL_AD_CERTIFICATE_REVOKED:
    case SSL_AD_CERTIFICATE_EXPIRED:
    case SSL_AD_CERTIFICATE_UNKNOWN:
    case SSL_AD_UNKNOWN_CA:
    case SSL_AD_CERTIFICATE_REQUIRED:
        return 1;
    default:
        return 0;
    }
}

// Translates OpenSSL's error into a peer_tls_failure, and stores it in the channel. For an unknown key
// identity, OpenSSL tells the server only that no cipher suite is usable, so that case is recognized by the
// flags that `find_key` has set.
static int protocol_failed(peer_tls_channel *channel) {
    unsigned long code = ERR_peek_last_error();
    int number = ERR_GET_REASON(code);
    const char *text = ERR_reason_error_string(code);
    int failure = PEER_TLS_NOT_TLS;
    if (number == SSL_R_UNEXPECTED_EOF_WHILE_READING) {
        ERR_clear_error();
        return PEER_TLS_CLOSED;
    }
    if (channel->offered_retired)
        failure = PEER_TLS_RETIRED_SECRET;
    else if (number == RECEIVED_ALERT_BASE + SSL_AD_ACCESS_DENIED && !SSL_is_server(channel->ssl) &&
             channel->context->key_count > 0)
        failure = PEER_TLS_RETIRED_OURS;
    else if (number >= RECEIVED_ALERT_BASE)
        failure = refuses_proof(number - RECEIVED_ALERT_BASE) ? PEER_TLS_REFUSED_US : PEER_TLS_NOT_TLS;
    else if (number == SSL_R_CERTIFICATE_VERIFY_FAILED && channel->context->has_certificate) {
        failure = PEER_TLS_OTHER_CERTIFICATE;
        text = X509_verify_cert_error_string(SSL_get_verify_result(channel->ssl));
    } else if (number == SSL_R_BINDER_DOES_NOT_VERIFY ||
               (channel->offered && !channel->offered_ours && !SSL_is_init_finished(channel->ssl)))
        failure = PEER_TLS_OTHER_SECRET;
    else if (number == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE)
        failure = PEER_TLS_NO_CERTIFICATE;
    else if (number == SSL_R_CERTIFICATE_VERIFY_FAILED || number == SSL_R_NO_SHARED_CIPHER ||
             number == SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM ||
             number == SSL_R_NO_SHARED_SIGNATURE_ALGORITHMS)
        failure = PEER_TLS_NO_SECRET;
    fail(channel, failure, text ? text : "unknown TLS error");
    ERR_clear_error();
    return PEER_TLS_FAILED;
}

static int outcome(peer_tls_channel *channel, int returned) {
    switch (SSL_get_error(channel->ssl, returned)) {
    case SSL_ERROR_WANT_READ:
        return PEER_TLS_WANT_READ;
    case SSL_ERROR_WANT_WRITE:
        return PEER_TLS_WANT_WRITE;
    case SSL_ERROR_ZERO_RETURN:
        return PEER_TLS_CLOSED;
    case SSL_ERROR_SYSCALL:
        return channel->io_errno ? PEER_TLS_LOST : PEER_TLS_CLOSED;
    default:
        return protocol_failed(channel);
    }
}

// Returns the peer's verified certificate, or NULL if the peer has none, for example because it authenticated
// with the pre-shared key.
static X509 *verified_certificate(const peer_tls_channel *channel) {
    if (!channel->context->has_certificate || SSL_get_verify_result(channel->ssl) != X509_V_OK) return NULL;
    return SSL_get0_peer_certificate(channel->ssl);
}

int peer_tls_handshake(peer_tls_channel *channel) {
    ERR_clear_error();
    int returned = SSL_do_handshake(channel->ssl);
    if (returned != 1) return outcome(channel, returned);
    // Check again that the peer has authenticated with the key or a certificate. This is only a safeguard,
    // because no way is known to complete the handshake without either.
    if (!SSL_session_reused(channel->ssl) && !verified_certificate(channel))
        return fail(channel, PEER_TLS_NO_SECRET, "the handshake ended without a proof");
    return PEER_TLS_DONE;
}

int peer_tls_may_be(const peer_tls_channel *channel, const char *name) {
    X509 *certificate = verified_certificate(channel);
    return certificate ? has_name(certificate, name) : SSL_session_reused(channel->ssl);
}

int peer_tls_key_used(const peer_tls_channel *channel) {
    return SSL_session_reused(channel->ssl) ? channel->key : -1;
}

static int fingerprint(const X509 *certificate, uint8_t *out) {
    return certificate && X509_pubkey_digest(certificate, EVP_sha256(), out, NULL);
}

int peer_tls_own_fingerprint(const peer_tls_context *context, uint8_t *out) {
    return fingerprint(SSL_CTX_get0_certificate(context->ssl), out);
}

int peer_tls_peer_fingerprint(const peer_tls_channel *channel, uint8_t *out) {
    return fingerprint(verified_certificate(channel), out);
}

int peer_tls_has_common_name(const peer_tls_context *context, const char *name) {
    X509 *own = SSL_CTX_get0_certificate(context->ssl);
    char found[256];
    return own && X509_NAME_get_text_by_NID(X509_get_subject_name(own), NID_commonName, found, sizeof found) > 0 &&
           strcmp(found, name) == 0;
}

int peer_tls_read(peer_tls_channel *channel, void *buffer, int length) {
    ERR_clear_error();
    int count = SSL_read(channel->ssl, buffer, length);
    return count > 0 ? count : outcome(channel, count);
}

int peer_tls_write(peer_tls_channel *channel, const void *buffer, int length) {
    ERR_clear_error();
    int count = SSL_write(channel->ssl, buffer, length);
    return count > 0 ? count : outcome(channel, count);
}

void peer_tls_close(peer_tls_channel *channel) {
    ERR_clear_error();
    if (SSL_is_init_finished(channel->ssl)) SSL_shutdown(channel->ssl);
    ERR_clear_error();
}

int peer_tls_failure(const peer_tls_channel *channel) { return channel->failure; }
int peer_tls_errno(const peer_tls_channel *channel) { return channel->io_errno; }
const char *peer_tls_reason(const peer_tls_channel *channel) { return channel->reason; }

// ── Key derivation ──

int psk_hkdf(const uint8_t *secret, size_t secret_bytes, const char *purpose, uint8_t *out,
             size_t out_bytes) {
    EVP_KDF *kdf = EVP_KDF_fetch(NULL, "HKDF", NULL);
    EVP_KDF_CTX *state = kdf ? EVP_KDF_CTX_new(kdf) : NULL;
    OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, "SHA256", 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, (void *)secret, secret_bytes),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, (void *)purpose, strlen(purpose)),
        OSSL_PARAM_construct_end(),
    };
    int done = state != NULL && EVP_KDF_derive(state, out, out_bytes, parameters) == 1;
    EVP_KDF_CTX_free(state);
    EVP_KDF_free(kdf);
    ERR_clear_error();
    return done;
}

// ── Certificates of other programs ──

int64_t pem_certificate_end(const void *text, size_t bytes) {
    BIO *source = bytes <= INT_MAX ? BIO_new_mem_buf(text, (int)bytes) : NULL;
    X509 *certificate = source ? PEM_read_bio_X509(source, NULL, NULL, NULL) : NULL;
    int64_t seconds = certificate ? end_of(certificate) : -1;
    X509_free(certificate);
    BIO_free(source);
    ERR_clear_error();
    return seconds;
}

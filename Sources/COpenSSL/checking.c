// Validates certificate files before they are given to Postgres, and checks which certificate a running
// Postgres presents.
#include "certificates.h"
#include "pem.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

// Returns whether the certificate's signature algorithm specifies a hash function. SCRAM channel binding
// needs that hash function.
static int names_a_hash(X509 *certificate) {
    int hash = NID_undef;
    return X509_get_signature_info(certificate, &hash, NULL, NULL, NULL) && hash != NID_undef;
}

// Returns a message if the certificate has expired or is not valid yet, or NULL if it is currently valid.
static const char *fault_of_dates(const X509 *certificate) {
    if (X509_cmp_current_time(X509_get0_notAfter(certificate)) < 0) return "has expired";
    return X509_cmp_current_time(X509_get0_notBefore(certificate)) > 0 ? "is not valid yet" : NULL;
}

int certificate_check_files(const char *certificate, const char *key, char *reason, size_t reason_bytes) {
    ERR_clear_error();
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    BIO *source = key ? BIO_new_file(key, "r") : NULL;
    EVP_PKEY *private = source ? PEM_read_bio_PrivateKey(source, NULL, no_password, NULL) : NULL;
    const char *why = NULL;
    int trouble = PEER_TLS_SOUND;
    ERR_clear_error();
    if (!context || SSL_CTX_use_certificate_chain_file(context, certificate) != 1) {
        trouble = PEER_TLS_BAD_CERTIFICATE, why = ERR_reason_error_string(ERR_peek_error());
    } else if (!names_a_hash(SSL_CTX_get0_certificate(context))) {
        trouble = PEER_TLS_BAD_CERTIFICATE, why = "its signature names no hash, which SCRAM needs";
    } else if (key && !private) {
        trouble = PEER_TLS_BAD_KEY;
    } else if (key && X509_check_private_key(SSL_CTX_get0_certificate(context), private) != 1) {
        trouble = PEER_TLS_OTHER_KEY;
    } else if ((why = fault_of_dates(SSL_CTX_get0_certificate(context)))) {
        trouble = PEER_TLS_NOT_TRUSTED;
    }
    snprintf(reason, reason_bytes, "%s", why ? why : "OpenSSL can't load it");
    EVP_PKEY_free(private), BIO_free(source), SSL_CTX_free(context);
    ERR_clear_error();
    return trouble;
}

int certificate_count(peer_tls_text text, int *certificates, int *lists) {
    BIO *source = reader(text);
    STACK_OF(X509_INFO) *all = source ? PEM_X509_INFO_read_bio(source, NULL, no_password, NULL) : NULL;
    int is_sound = all != NULL;
    *certificates = *lists = 0;
    for (int place = 0; place < sk_X509_INFO_num(all); place++) {
        *certificates += sk_X509_INFO_value(all, place)->x509 != NULL;
        *lists += sk_X509_INFO_value(all, place)->crl != NULL;
    }
    sk_X509_INFO_pop_free(all, X509_INFO_free), BIO_free(source);
    ERR_clear_error();
    return is_sound;
}

static int asks_for(const SSL *channel, const char *authorities) {
    STACK_OF(X509_NAME) *wanted = SSL_load_client_CA_file(authorities);
    const STACK_OF(X509_NAME) *named = SSL_get0_peer_CA_list(channel);
    int is_same = wanted && sk_X509_NAME_num(wanted) == sk_X509_NAME_num(named);
    for (int place = 0; is_same && place < sk_X509_NAME_num(wanted); place++)
        is_same = X509_NAME_cmp(sk_X509_NAME_value(wanted, place), sk_X509_NAME_value(named, place)) == 0;
    sk_X509_NAME_pop_free(wanted, X509_NAME_free);
    return is_same;
}

// Sends an SSLRequest to Postgres, and returns the one-byte answer: 'S' if TLS is available, or 'N' if not.
// Any other value means that no valid answer arrived.
static char request_tls(int socket) {
    static const uint8_t ssl_request[] = {0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f};
    char answer = 0;
    if (send(socket, ssl_request, sizeof ssl_request, MSG_NOSIGNAL) != sizeof ssl_request ||
        recv(socket, &answer, 1, 0) != 1)
        return 0;
    return answer;
}

// Performs a TLS handshake as a client, without verifying the server's certificate. Returns NULL if the
// handshake fails.
static SSL *begin_tls(int socket) {
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *channel = context ? SSL_new(context) : NULL;
    SSL_CTX_free(context);
    if (channel && SSL_set_fd(channel, socket) && SSL_connect(channel) == 1) return channel;
    SSL_free(channel);
    return NULL;
}

// Shuts the TLS session down cleanly, and frees it. Postgres logs nothing if a client disconnects cleanly
// before the startup packet. Any data that the server sends before it closes is read into `last_words`.
// Returns the number of bytes read, or a value of at most 0 if there were none.
static int end_tls(SSL *channel, char *last_words, int room) {
    int count = channel && SSL_shutdown(channel) == 0 ? SSL_read(channel, last_words, room) : 0;
    SSL_free(channel);
    ERR_clear_error();
    return count;
}

int certificate_is_served(int socket, const char *certificate, const char *authorities) {
    if (request_tls(socket) != 'S') return 0;
    BIO *source = BIO_new_file(certificate, "r");
    X509 *wanted = source ? PEM_read_bio_X509(source, NULL, no_password, NULL) : NULL;
    SSL *channel = begin_tls(socket);
    X509 *shown = channel ? SSL_get0_peer_certificate(channel) : NULL;
    int is_served = wanted && shown && X509_cmp(wanted, shown) == 0 && asks_for(channel, authorities);
    X509_free(wanted), BIO_free(source);
    char ignored;
    end_tls(channel, &ignored, 1);
    return is_served;
}

enum { ERROR_BYTES = 1024 };

// Returns whether the bytes in `error` are an ErrorResponse, and if so copies its message to `reason`. When a
// client disconnects before logging in, Postgres sends nothing, but a proxy that has no server for the client
// sends an ErrorResponse. That message consists of 'E', a four-byte length, and zero-terminated fields.
static int is_refusal(const char *error, ssize_t count, char *reason, size_t reason_bytes) {
    if (count <= 0 || error[0] != 'E') return 0;
    for (ssize_t place = 5; place < count; place += (ssize_t)strlen(error + place) + 1)
        if (error[place] == 'M') snprintf(reason, reason_bytes, "%s", error + place + 1);
    return 1;
}

static int is_refused(int socket, char *reason, size_t reason_bytes) {
    char error[ERROR_BYTES] = {0};
    shutdown(socket, SHUT_WR);
    return is_refusal(error, recv(socket, error, sizeof error - 1, MSG_WAITALL), reason, reason_bytes);
}

enum certificate_handshake certificate_shake_hands(int socket, char *reason, size_t reason_bytes) {
    char answer = request_tls(socket);
    if (answer == 'N') return is_refused(socket, reason, reason_bytes) ? HANDSHAKE_REFUSED : HANDSHAKE_DECLINED;
    if (answer != 'S') return HANDSHAKE_SILENCE;
    ERR_clear_error();
    SSL *channel = begin_tls(socket);
    enum certificate_handshake outcome = HANDSHAKE_DONE;
    const char *why = "";
    if (!channel) {
        // Report a failure only for a TLS protocol error. A timeout or a closed connection does not show that
        // the server's TLS setup is broken.
        int has_failed = ERR_GET_LIB(ERR_peek_error()) == ERR_LIB_SSL &&
                         ERR_GET_REASON(ERR_peek_error()) != SSL_R_UNEXPECTED_EOF_WHILE_READING;
        outcome = has_failed ? HANDSHAKE_FAILED : HANDSHAKE_SILENCE, why = ERR_reason_error_string(ERR_peek_error());
    }
    X509 *shown = channel ? SSL_get0_peer_certificate(channel) : NULL;
    if (shown && (why = fault_of_dates(shown))) outcome = HANDSHAKE_OUT_OF_DATE;
    snprintf(reason, reason_bytes, "%s", why ? why : "OpenSSL gives no reason");
    char error[ERROR_BYTES] = {0};
    int count = end_tls(channel, error, sizeof error - 1);
    return is_refusal(error, count, reason, reason_bytes) ? HANDSHAKE_REFUSED : outcome;
}

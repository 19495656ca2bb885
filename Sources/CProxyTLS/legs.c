// This file implements TLS on memory buffers, so the caller does all socket I/O. A "leg" is the proxy's end
// of one TLS connection, either to a client or to a server.
#include "library.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#define MOST_KEYS 8
// The maximum plain-text size of a TLS record that the proxy sends. libpq makes room for only 8 kB before it
// reads. The rest of a longer record would stay buffered inside the client's OpenSSL, while a client that
// uses libpq's asynchronous calls would wait for it on the socket.
#define RECORD_BYTES 8192

struct tls_keys {
    EVP_PKEY *all[MOST_KEYS];
    int count;
};

// The input and output buffers of the TLS call that is running on this thread. They belong to the caller, so
// an idle connection needs no buffers of its own.
static _Thread_local struct {
    const uint8_t *input;
    size_t left;
    tls_output *output;
} call;

static BIO_METHOD *buffers;
static SSL_CTX *connecting;

static int read_input(BIO *bio, char *into, int room) {
    size_t count = call.left < (size_t)room ? call.left : (size_t)room;
    openssl.BIO_clear_flags(bio, BIO_FLAGS_RWS | BIO_FLAGS_SHOULD_RETRY);
    if (count == 0) return openssl.BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY), -1;
    memcpy(into, call.input, count);
    call.input += count, call.left -= count;
    return (int)count;
}

static int write_output(BIO *bio, const char *bytes, int count) {
    (void)bio;
    if ((size_t)count > TLS_ROOM_BYTES - call.output->count) return -1;
    memcpy(call.output->start + call.output->count, bytes, (size_t)count);
    call.output->count += (size_t)count;
    return count;
}

static long control(BIO *bio, int command, long number, void *pointer) {
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

static SSL_CTX *new_context(void) {
    SSL_CTX *context = openssl.SSL_CTX_new(openssl.TLS_method());
    if (context == NULL) return NULL;
    openssl.SSL_CTX_ctrl(context, SSL_CTRL_MODE, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN, NULL);
    openssl.SSL_CTX_ctrl(context, SSL_CTRL_SET_SESS_CACHE_MODE, SSL_SESS_CACHE_OFF, NULL);
    openssl.SSL_CTX_ctrl(context, SSL_CTRL_SET_MAX_SEND_FRAGMENT, RECORD_BYTES, NULL);
    openssl.SSL_CTX_set_num_tickets(context, 0);
    if (openssl.SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_3_VERSION, NULL) == 1) return context;
    openssl.SSL_CTX_free(context);
    return NULL;
}

// Skips the search for a server's CA, whose result the proxy would not use. The proxy trusts a server only if
// the handshake proves that it has one of the cluster's private keys (tls_keys_know).
static int accept_chain(X509_STORE_CTX *chain, void *unused) {
    (void)chain, (void)unused;
    return 1;
}

static void prepare(void) {
    BIO_METHOD *method = openssl.BIO_meth_new(BIO_TYPE_SOURCE_SINK, "buffers");
    if (method && openssl.BIO_meth_set_read(method, read_input) && openssl.BIO_meth_set_write(method, write_output) &&
        openssl.BIO_meth_set_ctrl(method, control))
        buffers = method;
    connecting = new_context();
    if (connecting) openssl.SSL_CTX_set_cert_verify_callback(connecting, accept_chain, NULL);
}

static SSL *new_leg(SSL_CTX *context) {
    SSL *leg = context && buffers ? openssl.SSL_new(context) : NULL;
    BIO *bio = leg ? openssl.BIO_new(buffers) : NULL;
    if (bio == NULL) return openssl.SSL_free(leg), openssl.ERR_clear_error(), NULL;
    openssl.BIO_set_init(bio, 1);
    openssl.SSL_set_bio(leg, bio, bio);
    return leg;
}

tls_keys *tls_keys_new(void) { return calloc(1, sizeof(tls_keys)); }

void tls_keys_add(tls_keys *keys, const uint8_t *text, size_t bytes) {
    BIO *source = keys->count < MOST_KEYS ? openssl.BIO_new_mem_buf(text, (int)bytes) : NULL;
    // The empty passphrase keeps OpenSSL from prompting on a terminal if the key is encrypted.
    EVP_PKEY *key = source ? openssl.PEM_read_bio_PrivateKey(source, NULL, NULL, "") : NULL;
    if (key) keys->all[keys->count++] = key;
    openssl.BIO_free(source);
    openssl.ERR_clear_error();
}

void tls_keys_free(tls_keys *keys) {
    for (int index = 0; index < keys->count; index++) openssl.EVP_PKEY_free(keys->all[index]);
    free(keys);
}

static EVP_PKEY *key_of(const tls_keys *keys, const X509 *certificate) {
    EVP_PKEY *shown = certificate ? openssl.X509_get0_pubkey(certificate) : NULL, *found = NULL;
    for (int index = 0; shown && !found && index < keys->count; index++)
        if (openssl.EVP_PKEY_eq(shown, keys->all[index]) == 1) found = keys->all[index];
    openssl.ERR_clear_error();
    return found;
}

// Returns the server's certificate, or NULL until the handshake is complete. Only a complete handshake proves
// that the server has the certificate's private key.
static X509 *proven_certificate(const SSL *server) {
    return tls_is_established(server) ? openssl.SSL_get0_peer_certificate(server) : NULL;
}

bool tls_keys_know(const tls_keys *keys, const tls_leg *server) {
    return key_of(keys, proven_certificate(server)) != NULL;
}

static void prepare_once(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, prepare);
}

tls_leg *tls_connect_with_defaults(void) {
    prepare_once();
    SSL *leg = new_leg(connecting);
    if (leg) openssl.SSL_set_connect_state(leg);
    return leg;
}

// The ALPN callback, which selects the protocol "postgresql" if the client offers it. In the client's list,
// each protocol name is preceded by a length byte.
static int select_protocol(SSL *leg, const uint8_t **chosen, uint8_t *length, const uint8_t *list, unsigned bytes,
                           void *unused) {
    static const char name[] = "postgresql";
    (void)leg, (void)unused;
    for (unsigned place = 0; place < bytes && list[place] < bytes - place; place += list[place] + 1u) {
        if (list[place] != sizeof name - 1 || memcmp(list + place + 1, name, list[place]) != 0) continue;
        *chosen = list + place + 1, *length = list[place];
        return SSL_TLSEXT_ERR_OK;
    }
    return SSL_TLSEXT_ERR_NOACK;
}

static SSL_CTX *discard(SSL_CTX *context) { return openssl.SSL_CTX_free(context), openssl.ERR_clear_error(), NULL; }

static SSL_CTX *presenting(const tls_keys *keys, X509 *certificate) {
    EVP_PKEY *key = key_of(keys, certificate);
    SSL_CTX *context = key ? new_context() : NULL;
    if (!context || !openssl.SSL_CTX_use_certificate(context, certificate) ||
        !openssl.SSL_CTX_use_PrivateKey(context, key))
        return discard(context);
    openssl.SSL_CTX_set_alpn_select_cb(context, select_protocol, NULL);
    return context;
}

static SSL_CTX *add_to_chain(SSL_CTX *context, void *certificate) {
    return openssl.SSL_CTX_ctrl(context, SSL_CTRL_CHAIN_CERT, 1, certificate) == 1 ? context : discard(context);
}

tls_identity *tls_identity_of(const tls_keys *keys, const tls_leg *server) {
    SSL_CTX *context = presenting(keys, proven_certificate(server));
    const OPENSSL_STACK *chain = (const OPENSSL_STACK *)openssl.SSL_get_peer_cert_chain(server);
    for (int index = 1; context && index < openssl.OPENSSL_sk_num(chain); index++)
        context = add_to_chain(context, openssl.OPENSSL_sk_value(chain, index));
    return context;
}

tls_identity *tls_identity_read(const tls_keys *keys, const char *text, size_t bytes) {
    BIO *source = openssl.BIO_new_mem_buf(text, (int)bytes);
    X509 *certificate = source ? openssl.PEM_read_bio_X509(source, NULL, NULL, "") : NULL;
    SSL_CTX *context = presenting(keys, certificate);
    openssl.X509_free(certificate);
    while (context && (certificate = openssl.PEM_read_bio_X509(source, NULL, NULL, ""))) {
        context = add_to_chain(context, certificate);
        openssl.X509_free(certificate);
    }
    openssl.BIO_free(source);
    openssl.ERR_clear_error();
    return context;
}

bool tls_identity_is_of(const tls_identity *identity, const tls_leg *server) {
    X509 *shown = proven_certificate(server);
    return shown && openssl.X509_cmp(openssl.SSL_CTX_get0_certificate(identity), shown) == 0;
}

void tls_identity_free(tls_identity *identity) { openssl.SSL_CTX_free(identity); }

tls_leg *tls_accept(tls_identity *identity, bool allows_older) {
    prepare_once();
    SSL *leg = new_leg(identity);
    if (leg == NULL) return NULL;
    if (allows_older) openssl.SSL_ctrl(leg, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_2_VERSION, NULL);
    openssl.SSL_set_accept_state(leg);
    return leg;
}

void tls_free(tls_leg *leg) { openssl.SSL_free(leg); }

bool tls_is_established(const tls_leg *leg) { return openssl.SSL_is_init_finished(leg); }

bool tls_has_protocol(const tls_leg *leg) {
    const uint8_t *name;
    unsigned length = 0;
    openssl.SSL_get0_alpn_selected(leg, &name, &length);
    return length > 0;
}

static size_t binding_of(X509 *certificate, uint8_t *binding) {
    int hash = NID_undef;
    unsigned count = 0;
    if (certificate && openssl.X509_get_signature_info(certificate, &hash, NULL, NULL, NULL)) {
        if (hash == NID_md5 || hash == NID_sha1) hash = NID_sha256;
        const EVP_MD *digest = openssl.EVP_get_digestbyname(openssl.OBJ_nid2sn(hash));
        if (!digest || !openssl.X509_digest(certificate, digest, binding, &count)) count = 0;
    }
    openssl.ERR_clear_error();
    return count;
}

size_t tls_binding(const tls_leg *server, uint8_t *binding) {
    return binding_of(openssl.SSL_get0_peer_certificate(server), binding);
}

size_t tls_identity_binding(const tls_identity *identity, uint8_t *binding) {
    return binding_of(openssl.SSL_CTX_get0_certificate(identity), binding);
}

enum tls_outcome tls_decrypt(tls_leg *leg, const uint8_t *bytes, size_t count, tls_output *plain, tls_output *answer) {
    call.input = bytes, call.left = count, call.output = answer;
    plain->count = answer->count = 0;
    // The output buffer has room for every complete record, so no decrypted data stays buffered in OpenSSL.
    do {
        int read = openssl.SSL_read(leg, plain->start + plain->count, (int)(TLS_ROOM_BYTES - plain->count));
        if (read <= 0) {
            int reason = openssl.SSL_get_error(leg, read);
            if (reason == SSL_ERROR_WANT_READ) continue;
            openssl.ERR_clear_error();
            return reason == SSL_ERROR_ZERO_RETURN ? TLS_CLOSED : TLS_FAILED;
        }
        plain->count += (size_t)read;
    } while (call.left > 0);
    return TLS_OPEN;
}

bool tls_encrypt(tls_leg *leg, const uint8_t *bytes, size_t count, tls_output *out) {
    call.left = 0, call.output = out;
    out->count = 0;
    if (count == 0 || openssl.SSL_write(leg, bytes, (int)count) == (int)count) return true;
    openssl.ERR_clear_error();
    return false;
}

void tls_close(tls_leg *leg, tls_output *out) {
    call.left = 0, call.output = out;
    out->count = 0;
    if (tls_is_established(leg) && openssl.SSL_shutdown(leg) < 0) openssl.ERR_clear_error();
}

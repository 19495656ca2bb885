// This header declares `openssl`, a table of pointers to the OpenSSL functions that the proxy calls. The
// table is filled at run time, and the pointers' types come from OpenSSL's own headers.
#pragma once

#include "CProxyTLS.h"

#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>

#define FUNCTIONS(X) \
    X(BIO_clear_flags) X(BIO_free) X(BIO_meth_new) X(BIO_meth_set_ctrl) X(BIO_meth_set_read) X(BIO_meth_set_write) \
    X(BIO_new) X(BIO_new_mem_buf) X(BIO_set_flags) X(BIO_set_init) X(CRYPTO_memcmp) X(ERR_clear_error) \
    X(EVP_DecodeBlock) X(EVP_EncodeBlock) X(EVP_get_digestbyname) X(EVP_PKEY_eq) X(EVP_PKEY_free) X(EVP_sha256) \
    X(HMAC) X(OBJ_nid2sn) X(OPENSSL_sk_num) X(OPENSSL_sk_value) X(PEM_read_bio_PrivateKey) X(SHA256) \
    X(SSL_CTX_ctrl) X(SSL_CTX_free) X(SSL_CTX_get0_certificate) X(SSL_CTX_new) X(SSL_CTX_set_num_tickets) \
    X(SSL_CTX_use_certificate) X(SSL_CTX_use_PrivateKey) X(SSL_free) X(SSL_get0_peer_certificate) X(SSL_get_error) \
    X(SSL_get_peer_cert_chain) X(SSL_is_init_finished) X(SSL_new) X(SSL_read) X(SSL_set_accept_state) \
    X(SSL_set_bio) X(SSL_set_connect_state) X(SSL_shutdown) X(SSL_write) X(TLS_method) X(X509_cmp) X(X509_digest) \
    X(X509_get0_pubkey) X(X509_get_signature_info) X(X509_free) X(PEM_read_bio_X509) X(SSL_ctrl) \
    X(SSL_CTX_set_alpn_select_cb) X(SSL_get0_alpn_selected) X(SSL_CTX_set_cert_verify_callback) \
    X(SSL_group_to_name)

#define DECLARE(name) __typeof__(name) *name;
extern struct library { FUNCTIONS(DECLARE) } openssl;

// Does the same as tls_connect, but offers the key exchange groups in OpenSSL's default order.
tls_leg *tls_connect_with_defaults(void);

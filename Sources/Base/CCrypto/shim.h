/// The system's libcrypto (https://docs.openssl.org/3.0/man3/), of which Warren uses digests, HMAC, Base64
/// and X.509 certificates.
#ifndef WARREN_CCRYPTO_H
#define WARREN_CCRYPTO_H

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#endif

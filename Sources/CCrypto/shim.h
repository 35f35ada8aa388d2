/// The system's libcrypto (https://docs.openssl.org/3.0/man3/), of which Warren uses digests, HMAC, Base64
/// and the X.509 parser.
#ifndef WARREN_CCRYPTO_H
#define WARREN_CCRYPTO_H

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/x509.h>

#endif

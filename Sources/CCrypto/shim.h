/// The system's libcrypto (https://docs.openssl.org/3.0/man3/), of which Warren uses digests and HMAC.
#ifndef WARREN_CCRYPTO_H
#define WARREN_CCRYPTO_H

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#endif

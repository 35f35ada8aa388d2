/// The few calls of OpenLDAP's libldap that a login needs. The library is loaded at run time, so that neither a build
/// nor a node that does not use LDAP needs it.
///
/// Functions return LDAP's result codes (RFC 4511, appendix A), or libldap's negative ones. They block until the server
/// answers or the socket is shut down. A handle may be used by one thread at a time.
#ifndef WARREN_CLDAP_H
#define WARREN_CLDAP_H

#include <stdbool.h>
#include <stddef.h>

#pragma clang assume_nonnull begin

typedef struct ldap warren_ldap;

/// Loads the library, once. Returns NULL, or why it could not. It must have succeeded before any other call.
const char *_Nullable warren_ldap_load(void);

/// Returns a connected, blocking TCP socket, or -1 with the cause in `error`.
int warren_ldap_connect(const char *host, const char *port, int milliseconds, char *error, size_t capacity);

/// Makes a handle for LDAP version 3 that follows no referrals, on a duplicate of the socket. The server's certificate
/// is checked against the host of `url`.
warren_ldap *_Nullable warren_ldap_open(int descriptor, const char *url);

/// Begins TLS, at once or with the StartTLS operation. The options apply to this handle only.
int warren_ldap_secure(warren_ldap *handle, bool start_tls, bool verify, const char *_Nullable authorities,
                       const char *_Nullable certificate, const char *_Nullable key);

/// A simple bind. It is anonymous if the name and the password are empty.
int warren_ldap_bind(warren_ldap *handle, const char *name, const void *_Nullable password, size_t length);

typedef void (*warren_ldap_visitor)(void *context, const char *bytes, size_t length);

/// Calls `visit` with each value of `attribute` in the entries found, or with each entry's DN if `attribute` is NULL.
int warren_ldap_search(warren_ldap *handle, const char *base, int scope, const char *filter,
                       const char *_Nullable attribute, int limit, warren_ldap_visitor visit, void *context);

/// Describes the result of the handle's last call.
void warren_ldap_describe(warren_ldap *handle, int result, char *text, size_t capacity);

void warren_ldap_close(warren_ldap *handle);

#pragma clang assume_nonnull end

#endif

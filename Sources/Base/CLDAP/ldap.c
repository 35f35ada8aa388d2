#include "CLDAP.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

// These constants and signatures of <ldap.h> are the same in all versions that `sonames` lists.
enum {
    OPT_DEREF = 0x0002,
    OPT_REFERRALS = 0x0008,
    OPT_RESTART = 0x0009,
    OPT_PROTOCOL_VERSION = 0x0011,
    OPT_DIAGNOSTIC_MESSAGE = 0x0032,
    OPT_TLS_CACERTFILE = 0x6002,
    OPT_TLS_CERTFILE = 0x6004,
    OPT_TLS_KEYFILE = 0x6005,
    OPT_TLS_REQUIRE_CERT = 0x6006,
    OPT_TLS_PROTOCOL_MIN = 0x6007,
    OPT_TLS_CIPHER_SUITE = 0x6008,
    OPT_TLS_NEWCTX = 0x600f,
    OPT_TLS_PACKAGE = 0x6011,
    TLS_NEVER = 0,
    TLS_DEMAND = 2,
    TLS_1_2 = 0x0303,
    PROTO_TCP = 1,
    LOCAL_ERROR = -2,
    DECODING_ERROR = -4,
};

struct berval {
    unsigned long length;
    const char *bytes;
};

#define FUNCTIONS(F)                                                                                                 \
    F(int, init_fd, (int, int, const char *, warren_ldap **))                                                        \
    F(int, set_option, (warren_ldap *, int, const void *))                                                           \
    F(int, get_option, (warren_ldap *, int, void *))                                                                 \
    F(int, install_tls, (warren_ldap *))                                                                             \
    F(int, start_tls_s, (warren_ldap *, void *, void *))                                                             \
    F(int, sasl_bind_s, (warren_ldap *, const char *, const char *, struct berval *, void *, void *, void *))        \
    F(int, search_ext_s,                                                                                             \
      (warren_ldap *, const char *, int, const char *, const char **, int, void *, void *, void *, int, void **))    \
    F(void *, first_entry, (warren_ldap *, void *))                                                                  \
    F(void *, next_entry, (warren_ldap *, void *))                                                                   \
    F(char *, get_dn, (warren_ldap *, void *))                                                                       \
    F(struct berval **, get_values_len, (warren_ldap *, void *, const char *))                                       \
    F(void, value_free_len, (struct berval **))                                                                      \
    F(int, msgfree, (void *))                                                                                        \
    F(void, memfree, (void *))                                                                                       \
    F(char *, err2string, (int))                                                                                     \
    F(int, unbind_ext, (warren_ldap *, void *, void *))

#define DECLARE(result, name, parameters) result(*name) parameters;
static struct {
    FUNCTIONS(DECLARE)
} ldap;

// Before OpenLDAP 2.5, only the library with "_r" is safe for threads.
static const char *const sonames[] = {"libldap.so.2", "libldap-2.5.so.0", "libldap_r-2.4.so.2"};
static char load_error[256];
static bool uses_gnutls;

static void load(void) {
    void *library = NULL;
    for (size_t i = 0; !library && i < sizeof sonames / sizeof *sonames; i++) {
        library = dlopen(sonames[i], RTLD_NOW | RTLD_LOCAL);
    }
    if (!library) {
        snprintf(load_error, sizeof load_error, "none of %s, %s and %s can be loaded", sonames[0], sonames[1],
                 sonames[2]);
        return;
    }
#define RESOLVE(result, name, parameters)                                         \
    if (!(ldap.name = (result(*) parameters)dlsym(library, "ldap_" #name))) {     \
        snprintf(load_error, sizeof load_error, "it lacks ldap_%s", #name);       \
        return;                                                                   \
    }
    FUNCTIONS(RESOLVE)
    // The first call initializes the library's globals, which must not happen on two threads at once.
    char *package = NULL;
    ldap.get_option(NULL, OPT_TLS_PACKAGE, &package);
    uses_gnutls = package && strcmp(package, "GnuTLS") == 0;
    ldap.memfree(package);
}

const char *warren_ldap_load(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, load);
    return load_error[0] ? load_error : NULL;
}

// Returns 0 or an error number.
static int connect_within(int descriptor, const struct addrinfo *address, int milliseconds) {
    if (connect(descriptor, address->ai_addr, address->ai_addrlen) != 0 && errno != EINPROGRESS) return errno;
    struct pollfd wanted = {.fd = descriptor, .events = POLLOUT};
    int ready, error = 0, on = 1;
    while ((ready = poll(&wanted, 1, milliseconds)) < 0 && errno == EINTR) {}
    if (ready <= 0) return ready == 0 ? ETIMEDOUT : errno;
    socklen_t size = sizeof error;
    if (getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &error, &size) != 0) return errno;
    setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    return fcntl(descriptor, F_SETFL, 0) == 0 ? error : errno;
}

int warren_ldap_connect(const char *host, const char *port, int milliseconds, char *error, size_t capacity) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV}, *addresses;
    int result = getaddrinfo(host, port, &hints, &addresses), count = 0, descriptor = -1;
    if (result != 0) {
        snprintf(error, capacity, "%s", gai_strerror(result));
        return -1;
    }
    for (struct addrinfo *address = addresses; address; address = address->ai_next) count++;
    for (struct addrinfo *address = addresses; address && descriptor < 0; address = address->ai_next) {
        descriptor = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        result = descriptor < 0 ? errno : connect_within(descriptor, address, milliseconds / count + 1);
        if (result == 0) break;
        if (descriptor >= 0) close(descriptor);
        descriptor = -1;
        snprintf(error, capacity, "%s", strerror(result));
    }
    freeaddrinfo(addresses);
    return descriptor;
}

warren_ldap *warren_ldap_open(int descriptor, const char *url) {
    warren_ldap *handle = NULL;
    int duplicate = fcntl(descriptor, F_DUPFD_CLOEXEC, 0), version = 3, never = 0;
    if (duplicate < 0) return NULL;
    if (ldap.init_fd(duplicate, PROTO_TCP, url, &handle) != 0) {
        close(duplicate);
        return NULL;
    }
    // For a switch, libldap takes NULL as off and any other pointer as on.
    if (ldap.set_option(handle, OPT_PROTOCOL_VERSION, &version) || ldap.set_option(handle, OPT_REFERRALS, NULL) ||
        ldap.set_option(handle, OPT_RESTART, &version) || ldap.set_option(handle, OPT_DEREF, &never)) {
        warren_ldap_close(handle);
        return NULL;
    }
    return handle;
}

int warren_ldap_secure(warren_ldap *handle, bool start_tls, bool verify, const char *authorities,
                       const char *certificate, const char *key) {
    int requirement = verify ? TLS_DEMAND : TLS_NEVER, minimum = TLS_1_2, is_server = 0;
    // With GnuTLS, libldap ignores the minimum version.
    if ((uses_gnutls && ldap.set_option(handle, OPT_TLS_CIPHER_SUITE, "NORMAL:-VERS-TLS1.0:-VERS-TLS1.1")) ||
        ldap.set_option(handle, OPT_TLS_PROTOCOL_MIN, &minimum) ||
        ldap.set_option(handle, OPT_TLS_REQUIRE_CERT, &requirement) ||
        ldap.set_option(handle, OPT_TLS_CACERTFILE, authorities) ||
        ldap.set_option(handle, OPT_TLS_CERTFILE, certificate) || ldap.set_option(handle, OPT_TLS_KEYFILE, key) ||
        ldap.set_option(handle, OPT_TLS_NEWCTX, &is_server)) {
        return LOCAL_ERROR;
    }
    return start_tls ? ldap.start_tls_s(handle, NULL, NULL) : ldap.install_tls(handle);
}

int warren_ldap_bind(warren_ldap *handle, const char *name, const void *password, size_t length) {
    struct berval credentials = {length, length ? password : ""};
    return ldap.sasl_bind_s(handle, name, NULL, &credentials, NULL, NULL, NULL);
}

int warren_ldap_search(warren_ldap *handle, const char *base, int scope, const char *filter, const char *attribute,
                       int limit, warren_ldap_visitor visit, void *context) {
    // "1.1" asks for no attributes.
    const char *attributes[] = {attribute ? attribute : "1.1", NULL};
    void *answer = NULL;
    int result = ldap.search_ext_s(handle, base, scope, filter, attributes, 0, NULL, NULL, NULL, limit, &answer);
    void *entry = result == 0 && answer ? ldap.first_entry(handle, answer) : NULL;
    for (; entry && result == 0; entry = ldap.next_entry(handle, entry)) {
        if (attribute) {
            struct berval **values = ldap.get_values_len(handle, entry, attribute);
            for (size_t i = 0; values && values[i]; i++) {
                visit(context, values[i]->bytes ? values[i]->bytes : "", values[i]->length);
            }
            ldap.value_free_len(values);
        } else {
            char *name = ldap.get_dn(handle, entry);
            if (name) visit(context, name, strlen(name));
            else result = DECODING_ERROR;
            ldap.memfree(name);
        }
    }
    if (answer) ldap.msgfree(answer);
    return result;
}

void warren_ldap_describe(warren_ldap *handle, int result, char *text, size_t capacity) {
    char *detail = NULL;
    ldap.get_option(handle, OPT_DIAGNOSTIC_MESSAGE, &detail);
    // This is what libldap says about a certificate that GnuTLS has rejected.
    bool is_useful = detail && detail[0] && strcmp(detail, "(unknown error code)") != 0;
    snprintf(text, capacity, is_useful ? "%s (%s)" : "%s%s", ldap.err2string(result), is_useful ? detail : "");
    ldap.memfree(detail);
}

void warren_ldap_close(warren_ldap *handle) { ldap.unbind_ext(handle, NULL, NULL); }

// SwiftNIO resolves a listener's address by calling getaddrinfo without hints. glibc then assumes AI_ADDRCONFIG, and
// applies it even to numeric addresses: it rejects `::` and `::1` if no network interface has an IPv6 address, and
// maps IPv4 addresses to IPv6 if none has an IPv4 address. Hummingbird accepts neither a parsed address nor a bound
// socket, so the executable replaces the function. Host names and calls with hints reach glibc unchanged.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <dlfcn.h>
#include <netdb.h>

typedef int resolver(const char *, const char *, const struct addrinfo *, struct addrinfo **);

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
    resolver *resolve = (resolver *)dlsym(RTLD_NEXT, "getaddrinfo");
    if (!resolve) return EAI_FAIL;
    const struct addrinfo numeric = {.ai_flags = AI_NUMERICHOST};
    if (host && !hints && resolve(host, service, &numeric, result) == 0) return 0;
    return resolve(host, service, hints, result);
}

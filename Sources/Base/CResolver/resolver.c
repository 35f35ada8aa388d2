#include "CResolver.h"

#include <arpa/nameser.h>
#include <netinet/in.h>
#include <resolv.h>

static int read16(const unsigned char *bytes) { return bytes[0] << 8 | bytes[1]; }

int warren_look_up_service(const char *name, warren_service_target *targets, int limit) {
    unsigned char answer[NS_MAXMSG];
    int length = res_search(name, ns_c_in, ns_t_srv, answer, sizeof answer);
    if (length < NS_HFIXEDSZ || length > (int)sizeof answer) return -1;
    const unsigned char *end = answer + length, *next = answer + NS_HFIXEDSZ;
    int questions = read16(answer + 4), records = read16(answer + 6), count = 0;
    for (int index = 0; index < questions + records; index++) {
        int fixed = index < questions ? NS_QFIXEDSZ : NS_RRFIXEDSZ;
        int skipped = dn_skipname(next, end);
        if (skipped < 0 || end - next < skipped + fixed) return -1;
        const unsigned char *header = next + skipped;
        next = header + fixed;
        if (index < questions) continue;
        int size = read16(header + 8);
        if (end - next < size) return -1;
        if (read16(header) == ns_t_srv) {
            // The data are the priority, the weight and the port, two bytes each, and then the host.
            if (size < 7 || count == limit) return -1;
            warren_service_target *target = &targets[count++];
            target->port = (uint16_t)read16(next + 4);
            if (dn_expand(answer, end, next + 6, target->host, sizeof target->host) < 0) return -1;
        }
        next += size;
    }
    return count;
}

const char *warren_service_host(const warren_service_target *target) { return target->host; }

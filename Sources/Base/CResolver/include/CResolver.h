#pragma once

#include <stdint.h>

/// The target of one SRV record.
typedef struct {
    uint16_t port;
    char host[1025];
} warren_service_target;

/// Looks up the SRV records of `name` with the system's resolver library, and blocks until it has an answer.
///
/// Returns the number of targets, or -1 if the lookup fails, the answer is malformed, or it has more than `limit`.
int warren_look_up_service(const char *name, warren_service_target *targets, int limit);

/// Returns the host of a target, because Swift does not import an array of this size in a usable form.
const char *warren_service_host(const warren_service_target *target);

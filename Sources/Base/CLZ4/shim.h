/// The system's liblz4. Snapshots use its frame format, and stream files its block format.
#ifndef WARREN_CLZ4_H
#define WARREN_CLZ4_H

#include <lz4.h>
#include <lz4frame.h>

#endif

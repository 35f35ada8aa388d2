/// The block functions of the system's liblz4, which compress the blocks of stream files.
#ifndef WARREN_CLZ4BLOCK_H
#define WARREN_CLZ4BLOCK_H

#include <lz4.h>

#endif

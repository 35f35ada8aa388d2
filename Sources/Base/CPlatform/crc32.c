// The CRC-32 of zlib and Ethernet, which the stream protocol prescribes for chunks.
#include <pthread.h>

#include "CPlatform.h"

static uint32_t table[8][256];
static pthread_once_t table_once = PTHREAD_ONCE_INIT;

static void fill_table(void) {
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (crc & 1 ? 0xEDB88320 : 0);
        table[0][byte] = crc;
    }
    for (int slice = 1; slice < 8; slice++) {
        for (int byte = 0; byte < 256; byte++) {
            uint32_t previous = table[slice - 1][byte];
            table[slice][byte] = (previous >> 8) ^ table[0][previous & 0xff];
        }
    }
}

static uint32_t update_by_table(uint32_t crc, const uint8_t *at, size_t length) {
    for (; length >= 8; at += 8, length -= 8) {
        crc = table[7][at[0] ^ (crc & 0xff)] ^ table[6][at[1] ^ ((crc >> 8) & 0xff)] ^
              table[5][at[2] ^ ((crc >> 16) & 0xff)] ^ table[4][at[3] ^ (crc >> 24)] ^ table[3][at[4]] ^
              table[2][at[5]] ^ table[1][at[6]] ^ table[0][at[7]];
    }
    while (length--) crc = (crc >> 8) ^ table[0][(crc ^ *at++) & 0xff];
    return crc;
}

#if defined(__x86_64__)
#include <wmmintrin.h>

__attribute__((target("pclmul"))) static inline __m128i fold(__m128i sum, __m128i factors, __m128i next) {
    __m128i low = _mm_clmulepi64_si128(sum, factors, 0x00), high = _mm_clmulepi64_si128(sum, factors, 0x11);
    return _mm_xor_si128(_mm_xor_si128(low, high), next);
}

// Folds the input into 16 bytes that have the same remainder (Gopal et al., "Fast CRC Computation for Generic
// Polynomials Using PCLMULQDQ"). `length` is a positive multiple of 64.
__attribute__((target("pclmul"))) static uint32_t update_by_folding(uint32_t crc, const uint8_t *at, size_t length) {
    const __m128i by64 = _mm_set_epi64x(0x1c6e41596, 0x154442bd4), by16 = _mm_set_epi64x(0x0ccaa009e, 0x1751997d0);
    const __m128i *words = (const __m128i *)at;
    __m128i a = _mm_xor_si128(_mm_loadu_si128(words), _mm_cvtsi32_si128((int)crc)), b = _mm_loadu_si128(words + 1),
            c = _mm_loadu_si128(words + 2), d = _mm_loadu_si128(words + 3);
    for (size_t word = 4; word < length / 16; word += 4) {
        a = fold(a, by64, _mm_loadu_si128(words + word));
        b = fold(b, by64, _mm_loadu_si128(words + word + 1));
        c = fold(c, by64, _mm_loadu_si128(words + word + 2));
        d = fold(d, by64, _mm_loadu_si128(words + word + 3));
    }
    uint8_t rest[16];
    _mm_storeu_si128((__m128i *)rest, fold(fold(fold(a, by16, b), by16, c), by16, d));
    return update_by_table(0, rest, sizeof rest);
}
#endif

uint32_t warren_crc32(const void *bytes, size_t length) {
    pthread_once(&table_once, fill_table);
    const uint8_t *at = bytes;
    uint32_t crc = 0xffffffff;
#if defined(__x86_64__)
    if (length >= 64 && __builtin_cpu_supports("pclmul")) {
        size_t folded = length & ~(size_t)63;
        crc = update_by_folding(crc, at, folded);
        at += folded;
        length -= folded;
    }
#endif
    return ~update_by_table(crc, at, length);
}

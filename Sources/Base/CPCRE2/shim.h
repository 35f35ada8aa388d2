/// The system's PCRE2 (https://www.pcre.org/current/doc/html/pcre2api.html), for patterns of bytes.
#ifndef WARREN_CPCRE2_H
#define WARREN_CPCRE2_H

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#endif

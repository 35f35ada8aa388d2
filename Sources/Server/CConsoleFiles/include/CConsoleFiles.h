#ifndef WARREN_CONSOLE_FILES_H
#define WARREN_CONSOLE_FILES_H

#include <stdint.h>

/// One file of the web console, embedded in the executable.
struct warren_console_file {
    const char *_Nonnull name;
    const uint8_t *_Nonnull bytes;
    int64_t size;
};

/// Returns the file at `index`, or NULL if there are not that many files.
const struct warren_console_file *_Nullable warren_console_file_at(uint32_t index);

#endif

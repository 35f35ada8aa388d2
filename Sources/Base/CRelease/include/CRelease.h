#ifndef WARREN_CRELEASE_H
#define WARREN_CRELEASE_H

/// The release, as `warren --version` says it, and from which commit behind it the program is, where that is known.
const char *_Nonnull warren_release(void);

#endif

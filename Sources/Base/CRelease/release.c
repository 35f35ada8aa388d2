#include "CRelease.h"

/// The release, named here and nowhere else; the commit that changes this line is the release. In a section of its own,
/// so that `Cluster/package` can add to a finished program how far behind the release it is, and nothing has to be
/// compiled again for another commit.
__attribute__((section(".warren.release"), used)) static const char release[64] = "0.6.0";

const char *warren_release(void) {
    // What the compiler sees here is not what the program will hold.
    const char *text = release;
    __asm__("" : "+r"(text));
    return text;
}

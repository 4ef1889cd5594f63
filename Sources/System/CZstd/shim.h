#include <zstd.h>

// Image layers also carry extended attributes, whose header Swift's Glibc module leaves out.
#include <sys/xattr.h>

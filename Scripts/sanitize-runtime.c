// The path that the first release had.
#include "find-bugs/sanitize-runtime.c"

// Keeps the first release's path to this file working.
#include "find-bugs/sanitize-runtime.c"

// libdispatch gives each of its threads an absolute nice value, and the threads that those start inherit it. As root, that
// undoes `nice`, systemd's `Nice=` and the supervisor's `PartPriority`. So the programs are linked with
// `--wrap=setpriority`, and every thread keeps the value that its process was started with. `nice` still works.

#include <sys/resource.h>

int __wrap_setpriority(int which, id_t who, int value) { return 0; }

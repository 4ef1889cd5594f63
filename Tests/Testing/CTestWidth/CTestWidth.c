// Plain `swift test` would start all tests at once, on a thread for each core. A test with a timeout would then wait for
// minutes behind the simulator's. This limits the running tests to the threads, before the testing library reads its settings.

#define _GNU_SOURCE
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>

__attribute__((constructor)) static void limit_running_tests(void) {
  cpu_set_t cores;
  char width[16];
  if (sched_getaffinity(0, sizeof cores, &cores) != 0) return;
  snprintf(width, sizeof width, "%d", CPU_COUNT(&cores));
  setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", width, 0);
}

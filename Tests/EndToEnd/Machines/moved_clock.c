// Moves the wall clock of all processes that preload this library, also while they run. A time namespace can't do that.
// The file OFFSET holds the seconds to add, as a 64-bit integer. The monotonic clocks stay as they are.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const int64_t no_offset = 0;
static const volatile int64_t *offset = &no_offset;

__attribute__((constructor)) static void map_offset(void) {
  int file = open(OFFSET, O_RDONLY | O_CLOEXEC);
  if (file < 0) return;
  void *mapping = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
  if (mapping != MAP_FAILED) offset = mapping;
  close(file);
}

#define ORIGINAL(function)               \
  static __typeof__(function) *original; \
  if (!original) original = dlsym(RTLD_NEXT, #function)

int clock_gettime(clockid_t clock, struct timespec *now) {
  ORIGINAL(clock_gettime);
  int result = original(clock, now);
  if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += *offset;
  return result;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  *now = (struct timeval){exact.tv_sec, exact.tv_nsec / 1000};
  return 0;
}

time_t time(time_t *now) {
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  if (now) *now = exact.tv_sec;
  return exact.tv_sec;
}

// The kernel compares a deadline with its own clock. A deadline of the monotonic clock is known by being decades smaller.
static struct timespec kernel_deadline(struct timespec deadline) {
  const time_t twenty_years = 20L * 365 * 86400;
  if (deadline.tv_sec > twenty_years && deadline.tv_sec < INT32_MAX) deadline.tv_sec -= *offset;
  return deadline;
}

int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict deadline) {
  ORIGINAL(sem_timedwait);
  struct timespec moved = kernel_deadline(*deadline);
  return original(semaphore, &moved);
}

int pthread_cond_timedwait(pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex,
                           const struct timespec *restrict deadline) {
  ORIGINAL(pthread_cond_timedwait);
  struct timespec moved = kernel_deadline(*deadline);
  return original(condition, mutex, &moved);
}

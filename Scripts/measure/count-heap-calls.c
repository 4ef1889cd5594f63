// Counts the calls that get past the threads' caches to the C library's heap, each of which may take its lock.
// `bench-topology` loads this into members, and reads the count from the file that HEAP_CALLS names.
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>

void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_realloc(void *, size_t), *__libc_memalign(size_t, size_t);
void __libc_free(void *);

static atomic_ullong early, *calls = &early;

__attribute__((constructor)) static void start(void) {
  calls = mmap(NULL, sizeof early, PROT_READ | PROT_WRITE, MAP_SHARED, open(getenv("HEAP_CALLS"), O_RDWR), 0);
  if (calls == MAP_FAILED) abort();
}

void *malloc(size_t size) { return ++*calls, __libc_malloc(size); }
void *calloc(size_t count, size_t size) { return ++*calls, __libc_calloc(count, size); }
void *realloc(void *block, size_t size) { return ++*calls, __libc_realloc(block, size); }
int posix_memalign(void **block, size_t alignment, size_t size) { return ++*calls, !(*block = __libc_memalign(alignment, size)); }
void free(void *block) { ++*calls, __libc_free(block); }

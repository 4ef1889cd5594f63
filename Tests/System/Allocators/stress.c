// Tests of CThreadCache and CStateHeap themselves, which `Scripts/find-bugs/sanitize allocators` builds with each sanitizer.
//
// Each test runs in a process of its own. A block in use is filled and poisoned, so the address sanitizer reports an
// allocator that touches it.

#include <assert.h>
#include <pthread.h>
#include <sanitizer/asan_interface.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "CStateHeap.h"
#include "CThreadCache.h"

enum { thread_count = 4, batch_count = 16, batch_blocks = 200, rounds = 500, cache_bytes = 1 << 20, region_bytes = 64 << 20 };

static void *(*allocate)(size_t) = state_heap_allocate;
static void (*deallocate)(void *) = state_heap_free;

static pthread_t start_thread(void *(*body)(void *), void *argument) {
  pthread_t thread;
  if (pthread_create(&thread, NULL, body, argument) != 0) abort();
  return thread;
}

struct filled {
  unsigned char *bytes, fill;
  size_t size;
};

static struct filled make(size_t size, unsigned seed) {
  struct filled block = {allocate(size), 1 + seed % 255, size};
  assert(block.bytes && (uintptr_t)block.bytes % 16 == 0);
  memset(block.bytes, block.fill, size);
  ASAN_POISON_MEMORY_REGION(block.bytes, size);
  return block;
}

static void check_and_free(struct filled block) {
  ASAN_UNPOISON_MEMORY_REGION(block.bytes, block.size);
  assert(block.bytes[0] == block.fill && memcmp(block.bytes, block.bytes + 1, block.size - 1) == 0);
  deallocate(block.bytes);
}

// MARK: Many threads

// Threads swap batches here, so most blocks are freed by another thread than allocated them.
static _Atomic(struct filled *) batches[batch_count];
static atomic_int finished_threads;

static void free_batch(struct filled *batch) {
  for (struct filled *block = batch; block && block->bytes; block++) check_and_free(*block);
  free(batch);
}

static void *churn(void *number) {
  unsigned seed = (uintptr_t)number;
  for (int round = 0; round < rounds; round++) {
    if (allocate != state_heap_allocate && round % 50 == 0) thread_cache_set_own_limit(cache_bytes >> rand_r(&seed) % 4 * 2);
    struct filled *batch = calloc(batch_blocks + 1, sizeof *batch);
    // Runs of one size reach the transfer cache.
    size_t common = round % 2 ? 3 << rand_r(&seed) % 10 : 0;
    for (int index = rand_r(&seed) % batch_blocks; index >= 0; index--) {
      int bits = rand_r(&seed) % (index == 0 ? 24 : 15);
      batch[index] = make(common ? common : 1 + rand_r(&seed) % (1 << bits), seed);
    }
    free_batch(atomic_exchange(&batches[rand_r(&seed) % batch_count], batch));
    assert(thread_cache_own_bytes() <= cache_bytes);
  }
  finished_threads++;
  return NULL;
}

static void churn_on_threads(void) {
  pthread_t threads[thread_count];
  for (uintptr_t index = 0; index < thread_count; index++) threads[index] = start_thread(churn, (void *)index);
  for (int index = 0; index < thread_count; index++) pthread_join(threads[index], NULL);
  for (int index = 0; index < batch_count; index++) free_batch(batches[index]);
}

static void *allocate_in_any_way(size_t size) {
  void *block;
  switch (size % 7) {
    case 0: return realloc(malloc(size / 2), size);
    case 1: return calloc(1, size);
    case 2: return posix_memalign(&block, size % 2 ? 16 : 64, size) == 0 ? block : NULL;
    default: return malloc(size);
  }
}

static void cache_among_threads(size_t unused) {
  allocate = allocate_in_any_way;
  deallocate = free;
  churn_on_threads();
}

static void *keep_releasing(void *unused) {
  while (finished_threads < thread_count) {
    state_heap_release();
    state_heap_prefer_large_pages();
    state_heap_restore_large_pages();
    state_heap_touch_ahead();
    usleep(5000);
  }
  return NULL;
}

static void heap_among_threads(size_t unused) {
  pthread_t first = start_thread(keep_releasing, NULL), second = start_thread(keep_releasing, NULL);
  churn_on_threads();
  pthread_join(first, NULL);
  pthread_join(second, NULL);
  assert(state_heap_used_bytes() == 0);
  // All blocks have merged again.
  size_t mapped = state_heap_mapped_bytes();
  for (size_t count = mapped / region_bytes * 16; count > 0; count--) state_heap_allocate(region_bytes / 16 - 32);
  assert(state_heap_mapped_bytes() == mapped);
}

// MARK: Allocations during a release

// If `intruder_bytes` is set, each madvise call first allocates a block of that size. That would deadlock if the caller
// held the heap's lock.
static size_t intruder_bytes, intruder_count;
static struct filled intruders[200];

int __real_madvise(void *start, size_t size, int advice);
int __wrap_madvise(void *start, size_t size, int advice) {
  assert(advice != MADV_DONTNEED || size <= 2 << 20);
  if (intruder_bytes) {
    assert(intruder_count < sizeof intruders / sizeof *intruders);
    intruders[intruder_count] = make(intruder_bytes, intruder_count);
    intruder_count++;
    state_heap_prefer_large_pages();
  }
  return __real_madvise(start, size, advice);
}

static void heap_serves_during_release(size_t size) {
  check_and_free(make(1, 0));
  intruder_bytes = size;
  state_heap_release();
  assert(intruder_count >= 32 && state_heap_mapped_bytes() == region_bytes);
  while (intruder_count > 0) check_and_free(intruders[--intruder_count]);
  assert(state_heap_used_bytes() == 0);
}

// MARK: Touching ahead

static bool is_resident(void *address) {
  unsigned char status;
  return mincore((void *)((uintptr_t)address & -(uintptr_t)getpagesize()), 1, &status) == 0 && status & 1;
}

// The blocks are never written, so only the heap makes pages resident.
static void heap_touches_ahead(size_t size) {
  char *block = state_heap_allocate(size);
  while (state_heap_mapped_bytes() < 3 * region_bytes) {
    state_heap_touch_ahead();
    // Near a region's end, the next page belongs to another region.
    if (state_heap_used_bytes() % region_bytes < region_bytes - (4 << 20)) assert(is_resident(block + size + (1 << 20)));
    block = state_heap_allocate(size);
  }
}

// MARK: Double frees

static void *freed_block(size_t size, size_t limit) {
  thread_cache_set_own_limit(limit);
  void *block = malloc(size);
  // Keeps the block from merging with the end of glibc's heap.
  if (!malloc(size)) abort();
  free(block);
  return block;
}

static void *free_without_cache(void *block) {
  free(block);
  _exit(0);
}

static void *free_with_cache(void *block) {
  thread_cache_set_own_limit(cache_bytes);
  return free_without_cache(block);
}

static void twice_on_one_thread(size_t size) { free(freed_block(size, cache_bytes)); }
static void twice_on_two_threads(size_t size) { pthread_join(start_thread(free_with_cache, freed_block(size, cache_bytes)), NULL); }
static void twice_without_cache(size_t size) { pthread_join(start_thread(free_without_cache, freed_block(size, cache_bytes)), NULL); }
static void twice_after_flush(size_t size) { free_with_cache(freed_block(size, cache_bytes)); }
static void twice_after_refusal(size_t size) { free_with_cache(freed_block(size, 1)); }

static void twice_in_transfer_cache(size_t size) {
  thread_cache_set_own_limit(cache_bytes);
  void *blocks[64];
  for (int index = 0; index < 64; index++) blocks[index] = malloc(size);
  for (int index = 0; index < 64; index++) free(blocks[index]);
  assert(thread_cache_own_bytes() == 0);
  free(blocks[20]);
}

static void twice_in_heap(size_t size) {
  void *block = state_heap_allocate(size);
  state_heap_free(block);
  state_heap_free(block);
}

// MARK: Running

static int tests, failures;

// Runs a test in a child process. If `message` is given, the test must abort with that message.
static void run(const char *name, void (*test)(size_t), size_t size, const char *message) {
  FILE *errors = tmpfile();
  pid_t child = fork();
  assert(errors && child >= 0);
  if (child == 0) {
    dup2(fileno(errors), STDERR_FILENO);
    // Ends a deadlock. CI runs this at idle priority, beside a build.
    alarm(1800);
    test(size);
    exit(0);
  }
  int status;
  waitpid(child, &status, 0);
  char text[16384] = "";
  bool has_message = pread(fileno(errors), text, sizeof text - 1, 0) > 0 && message && strstr(text, message);
  fclose(errors);
  tests++;
  if (message ? has_message && WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT : status == 0) return;
  failures++;
  fprintf(stderr, "FAILED: %s(%zu), wait status %d\n%s", name, size, status, text);
}
#define RUN(test, size, message) run(#test, test, size, message)

int main(void) {
  setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
  RUN(cache_among_threads, 0, NULL);
  RUN(heap_among_threads, 0, NULL);
  RUN(heap_touches_ahead, 500000, NULL);
  RUN(heap_serves_during_release, 500000, NULL);
  for (size_t size = 1; size <= 10000; size *= 10) {
    RUN(heap_serves_during_release, size, NULL);
    RUN(twice_in_heap, size, "freed twice");
    RUN(twice_on_one_thread, size, "double free");
    RUN(twice_on_two_threads, size, "double free");
    RUN(twice_without_cache, size, "double free");
    RUN(twice_in_transfer_cache, size, "double free");
    // The remaining checks are glibc's.
    if (__has_feature(address_sanitizer) || __has_feature(thread_sanitizer)) continue;
    RUN(twice_after_flush, size, "double free");
    RUN(twice_after_refusal, size, "double free");
  }
  printf("%d of %d tests of the allocators passed\n", tests - failures, tests);
  return failures > 0;
}

// A cache of freed blocks for each thread, in front of the C library's allocator.
//
// The problem. A member's threads share one heap, so that any of them can reuse what another has freed. That heap has
// one lock. glibc's own thread cache holds seven blocks of each size up to 1 KiB, and only the environment can change
// that. So every TLS record, and every batch of more than seven requests, would take the lock.
//
// The design. The linker sends the program's calls of malloc and free here (--wrap). A freed block goes on its thread's
// list for its size, and the next request of that size takes it, usually still in the processor's cache. The blocks
// are the C library's own, and requests aren't rounded up: realloc, other libraries and other threads may be given any
// block, and a reused one is at most a sixteenth larger than a new one.
//
// What is left out. Blocks don't move between threads. What one thread allocates and another frees takes the lock.

#include "CThreadCache.h"

#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>

void *__real_malloc(size_t size);
int __real_posix_memalign(void **block, size_t alignment, size_t size);
void __real_free(void *block);

enum {
  // Lists are 16 bytes apart up to 1 KiB, as the C library's sizes are. Each doubling beyond has 16 of them.
  small_bits = 10,
  small_lists = 64,
  largest_bits = 20,
  list_count = small_lists + (largest_bits - small_bits) * 16,
  // A full cache is emptied when it has refused so many blocks: it may be full of sizes that are no longer wanted.
  most_refusals = 256,
};

struct block {
  struct block *next;
  size_t size;
};

// The program is never a shared library, so finding this takes no call.
static _Thread_local __attribute__((tls_model("initial-exec"))) struct {
  size_t limit, room;
  unsigned refusals;
  bool has_limit;
  struct block *lists[list_count];
} cache;

static atomic_size_t common_limit;
static pthread_key_t exit_key;
static pthread_once_t exit_key_once = PTHREAD_ONCE_INIT;

// `list_count` or more for a size that is not kept.
static inline size_t list_of(size_t size) {
  size_t padded = size <= 8 ? 16 : size + 7;
  if (padded < 1 << small_bits) return padded >> 4;
  unsigned bits = 63 - __builtin_clzl(padded);
  return small_lists + (bits - small_bits) * 16 + ((padded >> (bits - 4)) & 15);
}

static void reset(size_t limit) {
  for (size_t list = 0; list < list_count; list++)
    for (struct block *block; (block = cache.lists[list]); __real_free(block)) cache.lists[list] = block->next;
  cache.limit = cache.room = limit;
  cache.refusals = 0;
  cache.has_limit = true;
}

static void end_thread(void *unused) { reset(0); }
static void create_exit_key(void) {
  if (pthread_key_create(&exit_key, end_thread) != 0) abort();
}

void thread_cache_set_own_limit(size_t bytes) {
  pthread_once(&exit_key_once, create_exit_key);
  reset(pthread_setspecific(exit_key, &cache) == 0 ? bytes : 0);
}

void thread_cache_set_limit(size_t bytes) {
  // The sanitizers must see every block's end.
#if !__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer)
  atomic_store_explicit(&common_limit, bytes, memory_order_relaxed);
#endif
}

size_t thread_cache_own_bytes(void) { return cache.limit - cache.room; }

void *__wrap_malloc(size_t size) {
  size_t list = list_of(size);
  struct block *block = list < list_count ? cache.lists[list] : NULL;
  if (!block || block->size < size) return __real_malloc(size);
  cache.lists[list] = block->next;
  cache.room += block->size;
  return block;
}

// Swift's unsafe pointers allocate here, mostly with no more than malloc's alignment.
int __wrap_posix_memalign(void **block, size_t alignment, size_t size) {
  if (cache.limit > 0 && alignment == _Alignof(max_align_t) && (*block = __wrap_malloc(size))) return 0;
  return __real_posix_memalign(block, alignment, size);
}

__attribute__((noinline)) static void refuse(void *block) {
  size_t limit = atomic_load_explicit(&common_limit, memory_order_relaxed);
  if (!cache.has_limit && limit > 0) thread_cache_set_own_limit(limit);
  if (cache.limit > 0 && ++cache.refusals == most_refusals) reset(cache.limit);
  __real_free(block);
}

void __wrap_free(void *pointer) {
  if (!pointer) return;
  if (cache.room == 0) return refuse(pointer);
  size_t size = malloc_usable_size(pointer), list = list_of(size);
  if (list >= list_count || size > cache.room || size < sizeof(struct block)) return refuse(pointer);
  *(struct block *)pointer = (struct block){cache.lists[list], size};
  cache.lists[list] = pointer;
  cache.room -= size;
}

// The heap of a member's state: records, tree nodes and leases.
//
// The problem. Any of several threads may load or change the state. glibc gives each thread an arena, and returns a freed
// block to the arena that it came from. So a state that one thread has loaded and another has overwritten takes twice its
// size. With a single arena, all threads share one lock. glibc can't choose an arena for one allocation.
//
// The design. The state has this heap, and the threads keep their arenas for buffers. Its lock is uncontended, since one
// thread at a time runs the core. It is a segregated-fit allocator with boundary tags, so a record takes its own size
// and eight bytes, as the memory budget assumes, and freed neighbours merge for records of any other size.
//
//     region:  | struct region | block | block | ... | a header of size 0 |
//     used:    | header | the caller's bytes                 |
//     free:    | header | next | previous | ...       | size |
//
// No two free blocks are adjacent. Each is on the list for its size, and a bitmap says which lists have a block.
//
// What is left out. Regions are never unmapped, and blocks never move. `state_heap_release` returns the free pages.

#include "CStateHeap.h"

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

enum {
  region_bits = 26,
  region_bytes = 1 << region_bits,
  // Larger requests go to malloc, which maps each by itself.
  largest_bytes = 4 << 20,
  alignment = 16,
  header_bytes = sizeof(size_t),
  smallest_bytes = 32,
  // Below 8 KiB each size has a list. Each doubling beyond has 32.
  exact_bits = 13,
  exact_lists = (1 << exact_bits) / alignment,
  step_bits = 5,
  list_count = exact_lists + ((region_bits - exact_bits) << step_bits),
  // How many blocks of a list with mixed sizes are tried before a larger block is split.
  most_tries = 8,
};

// The low bits of a header; the others are the block's size.
enum { is_free = 1, follows_free = 2, is_from_malloc = 4 };

struct block {
  size_t header;
  struct block *next, *previous;
};

struct region {
  struct region *older;
};
_Static_assert((sizeof(struct region) + header_bytes) % alignment == 0, "the first block's bytes must be aligned");

static bool is_enabled;

// Guards all that follows.
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct block *lists[list_count];
// A bit for each list that has a block, and a bit for each of those words that isn't zero.
static uint64_t filled[list_count / 64 + 1], filled_words;
static struct region *newest, *newest_advised;

_Noreturn static void fail(const char *cause) {
  fprintf(stderr, "martlet: the state's heap: %s\n", cause);
  abort();
}

static void *checked_malloc(size_t size) {
  void *pointer = malloc(size);
  if (!pointer) fail("out of memory");
  return pointer;
}

static inline size_t size_of(const struct block *block) { return block->header & ~(size_t)(alignment - 1); }
static inline struct block *at(void *start, ptrdiff_t offset) { return (struct block *)((char *)start + offset); }
// Valid only if the block has `follows_free`.
static inline size_t *size_before(struct block *block) { return (size_t *)block - 1; }

static inline size_t list_of(size_t size) {
  if (size < 1 << exact_bits) return size / alignment;
  unsigned bits = 63 - __builtin_clzl(size);
  return exact_lists + ((bits - exact_bits) << step_bits) + ((size >> (bits - step_bits)) & ((1 << step_bits) - 1));
}

// Both neighbours must be in use.
static inline void add_free(struct block *block, size_t size) {
  size_t list = list_of(size);
  *block = (struct block){size | is_free, lists[list], NULL};
  if (block->next) block->next->previous = block;
  lists[list] = block;
  filled[list / 64] |= 1ull << list % 64;
  filled_words |= 1ull << list / 64;
  *size_before(at(block, size)) = size;
  at(block, size)->header |= follows_free;
}

static inline void remove_free(struct block *block) {
  size_t list = list_of(size_of(block));
  struct block **link = block->previous ? &block->previous->next : &lists[list];
  if (*link != block) fail("a free block was overwritten");
  *link = block->next;
  if (block->next) block->next->previous = block->previous;
  if (lists[list]) return;
  filled[list / 64] &= ~(1ull << list % 64);
  if (!filled[list / 64]) filled_words &= ~(1ull << list / 64);
}

// Returns the new region's only block, which is free.
static struct block *add_region(void) {
  struct region *region = mmap(NULL, region_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (region == MAP_FAILED) fail("out of memory");
  region->older = newest;
  newest = region;
  struct block *block = at(region, sizeof *region);
  add_free(block, region_bytes - sizeof *region - header_bytes);
  return block;
}

static inline struct block *find_free(size_t size) {
  size_t list = list_of(size), word = list / 64, tries = 0;
  for (struct block *block = lists[list]; block && tries++ < most_tries; block = block->next)
    if (size_of(block) >= size) return block;
  uint64_t larger = filled[word] & ~1ull << list % 64;
  if (!larger) {
    uint64_t words = filled_words & ~1ull << word;
    if (!words) return add_region();
    word = __builtin_ctzll(words);
    larger = filled[word];
  }
  return lists[word * 64 + __builtin_ctzll(larger)];
}

void *state_heap_allocate(size_t wanted) {
  if (wanted > largest_bytes) {
    void *pointer = (char *)checked_malloc(wanted + alignment) + alignment;
    at(pointer, -header_bytes)->header = is_from_malloc;
    return pointer;
  }
  size_t size = (wanted + header_bytes + alignment - 1) / alignment * alignment;
  if (size < smallest_bytes) size = smallest_bytes;
  pthread_mutex_lock(&lock);
  struct block *block = find_free(size);
  remove_free(block);
  size_t rest = size_of(block) - size;
  if (rest >= smallest_bytes) {
    add_free(at(block, size), rest);
  } else {
    size += rest;
    at(block, size)->header &= ~(size_t)follows_free;
  }
  block->header = size;
  pthread_mutex_unlock(&lock);
  return (char *)block + header_bytes;
}

static inline void merge(struct block *block) {
  if (block->header & is_free) fail("a block was freed twice");
  // Stays in place if the block merges with the one before it, for the check above.
  block->header |= is_free;
  size_t size = size_of(block);
  struct block *after = at(block, size);
  if (after->header & is_free) {
    remove_free(after);
    size += size_of(after);
  }
  if (block->header & follows_free) {
    block = at(block, -(ptrdiff_t)*size_before(block));
    remove_free(block);
    size += size_of(block);
  }
  add_free(block, size);
}

void state_heap_free(void *pointer) {
  struct block *block = at(pointer, -header_bytes);
  // Even a used block's header changes with its neighbour.
  pthread_mutex_lock(&lock);
  if (block->header & is_from_malloc) {
    free((char *)pointer - alignment);
  } else {
    merge(block);
  }
  pthread_mutex_unlock(&lock);
}

// Advises the regions that are newer than `end`. A hint only: nothing depends on whether the kernel takes it.
static void advise(struct region *end, int advice) {
  for (struct region *region = newest; region != end; region = region->older) madvise(region, region_bytes, advice);
  newest_advised = newest;
}

void state_heap_prefer_large_pages(void) {
  pthread_mutex_lock(&lock);
  advise(newest_advised, MADV_HUGEPAGE);
  pthread_mutex_unlock(&lock);
}

void state_heap_release(void) {
  uintptr_t page = sysconf(_SC_PAGESIZE);
  pthread_mutex_lock(&lock);
  // Or the kernel would soon make large pages of the small ones that are left.
  advise(NULL, MADV_NOHUGEPAGE);
  for (size_t list = list_of(page); list < list_count; list++)
    for (struct block *block = lists[list]; block; block = block->next) {
      uintptr_t start = ((uintptr_t)(block + 1) + page - 1) / page * page;
      uintptr_t end = (uintptr_t)size_before(at(block, size_of(block))) / page * page;
      if (start < end) madvise((void *)start, end - start, MADV_DONTNEED);
    }
  pthread_mutex_unlock(&lock);
}

size_t state_heap_mapped_bytes(void) {
  size_t bytes = 0;
  pthread_mutex_lock(&lock);
  for (struct region *region = newest; region; region = region->older) bytes += region_bytes;
  pthread_mutex_unlock(&lock);
  return bytes;
}

void state_heap_enable(void) {
#if !__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer)
  is_enabled = true;
#endif
}

void *state_allocate(size_t size) { return is_enabled ? state_heap_allocate(size) : checked_malloc(size); }
void state_free(void *pointer) { is_enabled ? state_heap_free(pointer) : free(pointer); }

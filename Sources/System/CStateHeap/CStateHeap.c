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
// A release returns the free pages, which takes a tenth of a second for each GB, so it calls the kernel without the lock. It
// *holds* one free block at a time, which counts as used meanwhile, and empties it step by step from its end. An allocation
// that finds no other block takes its bytes from the held one, on either side of the current step.
//
// The kernel clears a large page at its first use, which takes milliseconds in a virtual machine whose host must supply the
// memory too. All members grow by the same entries, so a quorum would stall together. Another thread therefore touches the
// pages ahead of a growing state.
//
// What is left out. Regions that were used are never unmapped, and blocks never move.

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
  large_page_bytes = 2 << 20,
  // How far beyond the last allocation a page is touched.
  lead_bytes = large_page_bytes / 2,
  // During a step of a release the kernel may keep other threads from mapping memory.
  release_step_bytes = large_page_bytes,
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

// Allows one release or change of page size at a time, and guards `has_advised`. Taken before `lock`.
static pthread_mutex_t advice_lock = PTHREAD_MUTEX_INITIALIZER;
static bool has_advised;

// Guards all that follows.
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct block *lists[list_count];
// A bit for each list that has a block, and a bit for each of those words that isn't zero.
static uint64_t filled[list_count / 64 + 1], filled_words;
static struct region *newest;
// The next region, whose first and last pages have been touched; null until the newest one is nearly full.
static struct region *spare;
// The total size of the allocated blocks in all regions, including their headers.
static size_t used_bytes;
static struct {
  // The free block that the release visits next, and the block that it holds. Null outside of a release.
  struct block *next, *held;
  // The pages of `held` that the kernel may be emptying.
  uintptr_t start, end;
} release;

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
  if (__builtin_expect(block == release.next, false)) release.next = block->next;
  if (block->next) block->next->previous = block->previous;
  if (lists[list]) return;
  filled[list / 64] &= ~(1ull << list % 64);
  if (!filled[list / 64]) filled_words &= ~(1ull << list / 64);
}

static struct region *map_region(bool has_large_pages) {
  struct region *region = mmap(NULL, region_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (region == MAP_FAILED) return NULL;
  if (has_large_pages) madvise(region, region_bytes, MADV_HUGEPAGE);
  return region;
}

// Returns the new region's only block, which is free.
static struct block *add_region(void) {
  // A state of this size is worth large pages, also while one long entry makes it grow.
  struct region *region = spare ? spare : map_region(newest != NULL);
  if (!region) fail("out of memory");
  spare = NULL;
  region->older = newest;
  newest = region;
  struct block *block = at(region, sizeof *region);
  add_free(block, region_bytes - sizeof *region - header_bytes);
  return block;
}

static inline struct block *merge(struct block *block);

// Returns a free block of at least this size when the lists have none.
__attribute__((noinline)) static struct block *make_free(size_t size) {
  struct block *first = release.held;
  if (!first) return add_region();
  size_t whole = size_of(first);
  bool fits_before = (uintptr_t)first + size + header_bytes <= release.start;
  if (!fits_before && release.end + size > (uintptr_t)first + whole) return add_region();
  size_t cut = fits_before ? size : whole - size;
  struct block *second = at(first, cut);
  first->header = cut | (first->header & follows_free);
  second->header = whole - cut;
  release.held = fits_before ? second : first;
  return merge(fits_before ? first : second);
}

static inline struct block *find_free(size_t size) {
  size_t list = list_of(size), word = list / 64, tries = 0;
  for (struct block *block = lists[list]; block && tries++ < most_tries; block = block->next)
    if (size_of(block) >= size) return block;
  uint64_t larger = filled[word] & ~1ull << list % 64;
  if (!larger) {
    uint64_t words = filled_words & ~1ull << word;
    if (!words) return make_free(size);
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
  used_bytes += size;
  pthread_mutex_unlock(&lock);
  return (char *)block + header_bytes;
}

// Frees a block. Returns the free block that it has become part of.
__attribute__((always_inline)) static inline struct block *merge(struct block *block) {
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
  return block;
}

void state_heap_free(void *pointer) {
  struct block *block = at(pointer, -header_bytes);
  // Even a used block's header changes with its neighbour.
  pthread_mutex_lock(&lock);
  if (block->header & is_from_malloc) {
    pthread_mutex_unlock(&lock);
    return free((char *)pointer - alignment);
  }
  used_bytes -= size_of(block);
  merge(block);
  pthread_mutex_unlock(&lock);
}

// Advises all regions. A hint only: nothing depends on whether the kernel takes it.
static void advise(int advice) {
  pthread_mutex_lock(&lock);
  struct region *region = newest;
  pthread_mutex_unlock(&lock);
  has_advised = region != NULL;
  for (; region; region = region->older) madvise(region, region_bytes, advice);
}

void state_heap_prefer_large_pages(void) {
  if (pthread_mutex_trylock(&advice_lock) != 0) return;
  if (!has_advised) advise(MADV_HUGEPAGE);
  pthread_mutex_unlock(&advice_lock);
}

void state_heap_restore_large_pages(void) {
  if (pthread_mutex_trylock(&advice_lock) != 0) return;
  advise(MADV_HUGEPAGE);
  pthread_mutex_unlock(&advice_lock);
}

// Makes the kernel supply a page, and keeps what another thread may be writing there. A compiler may turn an atomic `or` of
// zero into a read, which would only map the shared page of zeros.
__attribute__((no_sanitize("address", "thread"))) static void touch(void *address) {
  char expected = 0;
  __atomic_compare_exchange_n((volatile char *)address, &expected, 0, false, __ATOMIC_RELAXED, __ATOMIC_RELAXED);
}

void state_heap_touch_ahead(void) {
  // Two threads must not both map a spare region.
  static pthread_mutex_t touch_lock = PTHREAD_MUTEX_INITIALIZER;
  if (pthread_mutex_trylock(&touch_lock) != 0) return;
  pthread_mutex_lock(&lock);
  struct block *end = newest && !release.held ? at(newest, region_bytes - header_bytes) : NULL;
  size_t left = end && end->header & follows_free ? *size_before(end) : 0;
  bool has_spare = spare != NULL;
  pthread_mutex_unlock(&lock);
  if (left > lead_bytes) touch((char *)end - left + lead_bytes);
  struct region *next = end && left <= lead_bytes && !has_spare ? map_region(true) : NULL;
  if (next) {
    touch(next);
    touch((char *)next + region_bytes - 1);
    pthread_mutex_lock(&lock);
    spare = next;
    pthread_mutex_unlock(&lock);
  }
  pthread_mutex_unlock(&touch_lock);
}

// The first page boundary behind a block's header and links.
static inline uintptr_t first_page(struct block *block, uintptr_t page) { return ((uintptr_t)(block + 1) + page - 1) & -page; }

// Returns the pages of `release.next`, and advances that. Called with the lock, which it gives up at least once.
static void release_next(uintptr_t page) {
  struct block *block = release.next, *after = at(block, size_of(block));
  uintptr_t end = (uintptr_t)size_before(after) & -page;
  if (first_page(block, page) >= end) {
    release.next = block->next;
    pthread_mutex_unlock(&lock);
    // The lock isn't fair: without a pause, a long run of such blocks would starve a waiting thread. This call does nothing.
    madvise((void *)end, 0, MADV_NORMAL);
    pthread_mutex_lock(&lock);
    return;
  }
  remove_free(block);
  block->header &= ~(size_t)is_free;
  after->header &= ~(size_t)follows_free;
  release.held = block;
  for (uintptr_t start; (start = first_page(release.held, page)) < end; end = start) {
    uintptr_t boundary = (end - 1) / release_step_bytes * release_step_bytes;
    if (start < boundary) start = boundary;
    release.start = start;
    release.end = end;
    pthread_mutex_unlock(&lock);
    madvise((void *)start, end - start, MADV_DONTNEED);
    pthread_mutex_lock(&lock);
  }
  merge(release.held);
  release.held = NULL;
}

// Blocks join a list at its head, behind the walk, so the walk ends under any load.
static void release_blocks(size_t least_bytes, uintptr_t page) {
  pthread_mutex_lock(&lock);
  for (size_t list = list_of(least_bytes); list < list_count; list++)
    for (release.next = lists[list]; release.next;) release_next(page);
  pthread_mutex_unlock(&lock);
}

void state_heap_release(void) {
  uintptr_t page = sysconf(_SC_PAGESIZE);
  pthread_mutex_lock(&advice_lock);
  pthread_mutex_lock(&lock);
  struct region *unused = spare;
  spare = NULL;
  pthread_mutex_unlock(&lock);
  if (unused) munmap(unused, region_bytes);
  // Without this the kernel would soon merge the remaining small pages into large ones.
  advise(MADV_NOHUGEPAGE);
  release_blocks(page, page);
  // The walk may miss a block that is split or merged meanwhile. A second one over the large blocks is short.
  release_blocks(release_step_bytes, page);
  pthread_mutex_unlock(&advice_lock);
}

size_t state_heap_used_bytes(void) {
  pthread_mutex_lock(&lock);
  size_t bytes = used_bytes;
  pthread_mutex_unlock(&lock);
  return bytes;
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

#pragma once
#include <stddef.h>
#include <stdint.h>

/// CRC-32C (Castagnoli, RFC 3720 appendix B.4) of `count` bytes, continuing from `crc`.
/// Uses the CPU's instruction where there is one, else a table of eight slices.
uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count);

/// The table form alone, so that a test can hold the two against each other.
uint32_t martlet_crc32c_portable(uint32_t crc, const void *bytes, size_t count);

/// Reads a pointer that another thread may be replacing, and with it sees what that thread wrote before.
static inline void *martlet_load_pointer(const void *place) {
  return __atomic_load_n((void *const *)place, __ATOMIC_ACQUIRE);
}

/// Replaces a pointer that other threads read by `martlet_load_pointer`.
static inline void martlet_store_pointer(void *place, void *value) {
  __atomic_store_n((void **)place, value, __ATOMIC_RELEASE);
}

/// Gives the loads before it the ordering of `martlet_load_pointer`.
static inline void martlet_acquire_fence(void) { __atomic_thread_fence(__ATOMIC_ACQUIRE); }

/// Asks for `count` bytes to be brought into the cache. A hint: any address will do.
static inline void martlet_prefetch(const void *address, size_t count) {
  for (size_t offset = 0; offset < count; offset += 64) {
    __builtin_prefetch((const char *)address + offset, 0, 2);
  }
}

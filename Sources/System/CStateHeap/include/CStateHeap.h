#pragma once

#include <stddef.h>

#pragma clang assume_nonnull begin

/// Makes `state_allocate` use the state's heap. To be called before the first `state_allocate`.
///
/// Programs that don't call it, and sanitized ones, use malloc, where sanitizers and allocation counts see each block.
void state_heap_enable(void);

/// Memory for a store's record or node, aligned to 16 bytes. Aborts if there is none.
void *state_allocate(size_t size);
void state_free(void *pointer);

/// The same, always from the state's heap.
void *state_heap_allocate(size_t size);
void state_heap_free(void *pointer);

/// Asks the kernel for large pages in the first region, which a small state doesn't fill. Later regions have them from the start.
/// Does nothing during or after a release.
void state_heap_prefer_large_pages(void);

/// Asks for large pages in all regions, also those that a release has set to small pages.
void state_heap_restore_large_pages(void);

/// Faults in the large page that a growing state will use next, so that an allocation needn't wait for it. Blocks for that long.
/// Call it about twice for each MiB of growth.
void state_heap_touch_ahead(void);

/// Gives the free pages back to the system. Other threads allocate and free meanwhile.
void state_heap_release(void);

/// The bytes in use in all regions.
size_t state_heap_used_bytes(void);

/// The address space of all regions, used or free.
size_t state_heap_mapped_bytes(void);

#pragma clang assume_nonnull end

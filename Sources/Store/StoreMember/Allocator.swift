import CMalloc
import CThreadCache
import Glibc
import Synchronization

/// How a member of the store gets its memory from the C library's allocator.
public enum Allocator {
  /// How much the heap grows by at a time.
  private static let stepBytes: Int32 = 60 << 20
  /// The part of the heap that is to have large pages.
  private static let largePages: Mutex<(start: UInt, end: UInt)> = Mutex((0, 0))

  /// Makes all threads share one heap. To be called before a second thread allocates.
  ///
  /// Any of several threads may load or change the state. With a heap each, what is freed of one thread's records is of
  /// no use to the next, and a state that has been overwritten once takes twice its size.
  public static func shareHeap() {
    if getenv("MALLOC_ARENA_MAX") == nil { mallopt(M_ARENA_MAX, 1) }
    largePages.withLock { $0 = (heapEnd, heapEnd) }
  }

  /// The most that is worth keeping for one thread: the buffers of a large response on its way through TLS.
  public static let threadCacheBytes: Int = 2 << 20

  /// Lets each thread keep blocks that it frees, so that most allocations take no lock. See `CThreadCache.c`.
  public static func cacheFreedBlocks(bytesPerThread: Int) { thread_cache_set_limit(bytesPerThread) }

  /// Lets a member of the store keep what its answers take for the next ones, and use a heap at once.
  ///
  /// An answer of megabytes passes through buffers that come and go. By default each of them would be given back to the
  /// kernel and faulted in again, page by page: a third to a half of the members' CPU time for a large range. What is
  /// larger than any such buffer (tables that have doubled) still goes back at once.
  ///
  /// By default a heap is also made usable page by page, with a system call for every ten puts.
  public static func keepBuffers() {
    mallopt(M_TRIM_THRESHOLD, 64 << 20)
    mallopt(M_MMAP_THRESHOLD, 4 << 20)
    mallopt(M_TOP_PAD, stepBytes)
  }

  /// Asks the kernel for large pages in the heap, as far as it has grown.
  ///
  /// A state that grows takes its memory in order, so nearly all of a large page gets used, and is faulted in at once: that
  /// and the system calls spared by `keepBuffers` are about a tenth of a put's CPU time.
  @Sendable static func preferLargePages() {
    largePages.withLock { part in
      guard part.end != heapEnd else { return }
      part.end = heapEnd
      advise(part, Int32(MADV_HUGEPAGE))
    }
  }

  /// Gives all free pages back to the system. Whoever allocates meanwhile waits, a tenth of a second for each GB.
  @Sendable static func release() {
    // Or the kernel would soon make large pages of the small ones that are left.
    largePages.withLock { part in
      advise(part, Int32(MADV_NOHUGEPAGE))
      malloc_trim(0)
      part = (heapEnd, heapEnd)
    }
  }

  /// Rounded down to a page of any size.
  private static var heapEnd: UInt { UInt(bitPattern: sbrk(0)) & ~0xFFFF }

  /// A hint only: nothing depends on whether the kernel takes it.
  private static func advise(_ part: (start: UInt, end: UInt), _ advice: Int32) {
    guard part.start > 0, part.start < part.end else { return }
    _ = madvise(UnsafeMutableRawPointer(bitPattern: part.start), Int(part.end - part.start), advice)
  }
}

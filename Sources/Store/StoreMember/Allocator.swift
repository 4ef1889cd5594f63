import CMalloc
import CStateHeap
import CThreadCache
import Glibc
import HostEnvironment
import NIOPosix
import Prometheus
import Synchronization
import TextFiles

/// How a member of the store gets its memory: buffers from the C library's allocator, the state from `CStateHeap.c`.
public enum Allocator {
  /// The freed memory that an arena may keep, however many there are: the buffers of a few large responses.
  static let leastKeptBytes: Int = 8 << 20
  /// A smaller state gets no large pages: their unused parts would be several times its size.
  private static let leastBytesForLargePages: Int = 8 << 20
  /// A smaller state faults its pages in when it needs them, because those ahead of it would take up to 4 MiB.
  private static let leastBytesToTouchAhead: Int = 32 << 20
  /// The part of the main arena that is to have large pages.
  private static let largePages: Mutex<(start: UInt, end: UInt)> = Mutex((0, 0))

  /// Makes all threads share so many arenas. Threads that have allocated already keep theirs.
  public static func shareHeap(arenas: Int = 1) {
    if getenv("MALLOC_ARENA_MAX") == nil { mallopt(M_ARENA_MAX, Int32(clamping: arenas)) }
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
  public static func keepBuffers(arenas: Int = 1) {
    let keptBytes: Int32 = Int32(max((64 << 20) / arenas, leastKeptBytes))
    mallopt(M_TRIM_THRESHOLD, keptBytes)
    mallopt(M_MMAP_THRESHOLD, 4 << 20)
    mallopt(M_TOP_PAD, keptBytes / 16 * 15)
  }

  /// From now on, returns all free pages when ``ReleasePolicy`` says so, and the arenas' whenever the process has grown
  /// by so many bytes.
  ///
  /// What is free in one arena is of no use to another, or to the state. So bursts on one event loop after the other
  /// would add up, although each stays within the budget.
  static func releaseUnusedMemory(trimmingAfterGrowthOf bytes: Int) {
    Task.detached {
      var lowest: Int = residentBytes
      var policy: ReleasePolicy = ReleasePolicy()
      var (measuredAt, ticks): (Duration, Int) = (cpuTime, 1)
      while (try? await Task.tick(every: ReleasePolicy.tick * ticks)) != nil {
        for _ in 0..<ticks {
          switch policy.ticked(stateBytes: state_heap_used_bytes(), cpuTime: cpuTime, unusedBytes: unusedBytes) {
          case .release:
            try? await NIOThreadPool.singleton.runIfActive { release() }
            policy.released(unusedBytes: unusedBytes)
          case .restoreLargePages: state_heap_restore_large_pages()
          case nil: break
          }
        }
        // A process grows only by working. At rest it takes two ticks at a time, and isn't measured.
        let worked: Duration = cpuTime
        ticks = worked - measuredAt < ReleasePolicy.restTime ? 2 : 1
        guard ticks == 1 else { continue }
        measuredAt = worked
        let resident: Int = residentBytes
        lowest = min(lowest, resident)
        guard resident - lowest >= bytes else { continue }
        releaseBuffers()
        lowest = residentBytes
      }
    }
  }

  /// Asks the kernel for large pages in the state's heap and the main arena, as far as they have grown.
  ///
  /// A state that grows takes its memory in order, so nearly all of a large page gets used, and is faulted in at once: that
  /// and the system calls spared by `keepBuffers` are about a tenth of a put's CPU time.
  @Sendable static func preferLargePages() {
    let stateBytes: Int = state_heap_used_bytes()
    guard stateBytes >= leastBytesForLargePages else { return }
    state_heap_prefer_large_pages()
    if stateBytes >= leastBytesToTouchAhead { NIOThreadPool.singleton.submit { _ in state_heap_touch_ahead() } }
    // The core calls this, and must not wait for a trim.
    _ = largePages.withLockIfAvailable { part in
      guard part.end != heapEnd else { return }
      part.end = heapEnd
      advise(part, Int32(MADV_HUGEPAGE))
    }
  }

  /// Gives all free pages back to the system. The state can change meanwhile, but glibc locks each arena in turn.
  @Sendable static func release() {
    state_heap_release()
    releaseBuffers()
  }

  /// Gives the arenas' free pages back to the system.
  static func releaseBuffers() {
    // Or the kernel would soon make large pages of the small ones that are left.
    largePages.withLock { part in
      advise(part, Int32(MADV_NOHUGEPAGE))
      malloc_trim(0)
      part = (heapEnd, heapEnd)
    }
  }

  private static var residentBytes: Int { Int(ProcessStatistics.memoryBytes?.resident ?? 0) }

  /// Resident memory that belongs to no file and no allocated block. glibc walks its free lists for this, under their locks.
  private static var unusedBytes: Int {
    let pages: [Int] = (try? TextFile.read("/proc/self/statm"))?.split(separator: " ").compactMap { Int($0) } ?? []
    guard pages.count > 2 else { return 0 }
    let buffers: mallinfo2 = mallinfo2()
    return max(
      (pages[1] - pages[2]) * Int(getpagesize()) - state_heap_used_bytes() - buffers.uordblks - buffers.hblkhd, 0)
  }

  private static var cpuTime: Duration { .microseconds(clock()) }

  /// Rounded down to a page of any size.
  private static var heapEnd: UInt { UInt(bitPattern: sbrk(0)) & ~0xFFFF }

  /// A hint only: nothing depends on whether the kernel takes it.
  private static func advise(_ part: (start: UInt, end: UInt), _ advice: Int32) {
    guard part.start > 0, part.start < part.end else { return }
    _ = madvise(UnsafeMutableRawPointer(bitPattern: part.start), Int(part.end - part.start), advice)
  }
}

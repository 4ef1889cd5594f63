import MVCC
import Raft

/// The memory that a member may use, and the share of each thing that grows. `Docs/Store/Running.md` has the table.
///
/// What the shares leave is for connections, writes on their way, and the allocator's own use.
public struct MemoryBudget: Sendable {
  /// Below this the program and its buffers leave nothing for data.
  public static let leastBytes = 128 << 20

  public let bytes: Int
  /// Values stay in their records until the state takes this much.
  public var inlineBytes: Int
  /// Tombstones go to scratch files while the state takes this much.
  public var spillBytes: Int
  /// What must stay in memory: keys, versions, leases, and the values that stayed in their records. NOSPACE beyond it.
  public var residentBytes: Int
  /// The same with values that could not be written to their files. Beyond it the member stops, before it is killed.
  public var overflowBytes: Int
  /// Responses that clients have not read, and requests that they have not finished.
  public var clientBytes: Int
  /// External values that were written or read lately. The kernel's page cache holds more, in memory that it can take back.
  public var cacheBytes: Int
  /// The log that is kept in memory for followers.
  public var tailBytes: Int
  /// Writes that wait for the log. They are copied for it and for each follower.
  public var proposalBytes: Int
  /// The log that a start reads into memory at once. A longer one is applied in pieces.
  public var startLogBytes: Int
  /// Entries since the last snapshot that call for the next: a start needs some 100 bytes for each.
  public var logEntries: UInt64
  /// A response that is built in one piece. It is copied once more on its way out.
  public var responseBytes: Int

  /// Shorter values cost about as much as their handle and their share of a block.
  public var leastValueBytes: Int = 128
  /// Values are compressed and read together up to this size: a get reads that much, and each block costs memory.
  /// Room for 8 KiB of values and their lengths.
  public var blockBytes: Int = 8_320
  /// One scratch file for tombstones. Its pages are memory that the kernel can't take back until the file is full.
  public var spillFileBytes: Int
  /// One write to a value file.
  public var writeBytes: Int = 1 << 20
  /// The least that a value file grows to. Files grow with the data, so that there are few.
  public var fileBytes: Int = 64 << 20

  public init(bytes: Int) {
    self.bytes = bytes
    inlineBytes = bytes / 4
    spillBytes = bytes / 8 * 3
    spillFileBytes = min(bytes / 64, 64 << 20)
    residentBytes = bytes / 2
    overflowBytes = bytes / 8 * 5
    clientBytes = min(bytes / 4, 1 << 30)
    cacheBytes = bytes / 32
    tailBytes = bytes / 32
    proposalBytes = bytes / 16
    startLogBytes = 4 << 20
    logEntries = UInt64(bytes / 1_024)
    responseBytes = min(bytes / 8, MVCC.Limits.maximumResponseBytes)
  }

  /// Raft's settings, with no more log in memory than the budget allows.
  func limit(_ settings: Raft.Settings) -> Raft.Settings {
    var settings = settings
    let limits = settings.limits
    settings.limits.tailBytes = min(limits.tailBytes, tailBytes)
    // A follower must be able to hold what a leader with any budget proposes.
    let least = limits.uncommittedBytes + settings.limits.tailBytes + 1
    settings.limits.unappliedBytes = min(limits.unappliedBytes, max(bytes / 8, least))
    return settings
  }
}

/// How much of its budget a member uses.
public struct MemoryStatus: Sendable {
  public var budgetBytes: Int
  /// What must stay in memory, and how much of that raises NOSPACE.
  public var residentBytes: Int
  public var residentLimitBytes: Int
  /// Values outside of their records.
  public var externalBytes: Int
  /// The size of the value files.
  public var fileBytes: Int
  /// Blocks that were read from value files since the start.
  public var fileReads: Int
  /// Tombstones in scratch files.
  public var spilledBytes: Int = 0
  /// What further tombstones may take, in memory and on the disk.
  public var tombstoneRoomBytes: Int = .max
}

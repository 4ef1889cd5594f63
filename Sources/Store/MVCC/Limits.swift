/// Every bound of the store, with its reason.
public enum Limits {
  /// Bytes of one command in a batch. Far above any client's request limit (etcd's is 1.5 MiB); it
  /// keeps every length inside a record within 32 bits.
  public static let maximumCommandBytes = 1 << 30
  /// Bytes of a response that is built in one piece, unless `StoreMemory` says less: the largest message of gRPC.
  public static let maximumResponseBytes = Int(Int32.max)
  /// Bytes that a command's response may have, however large the others of its log entry are.
  public static let leastResponseBytes = 64 << 10
  /// What all of those together may take beyond the entry's limit. Each further response gets `smallResponseBytes`.
  static let responseOverdraftBytes: Int = 8 << 20
  static let smallResponseBytes: Int = 512
  /// Events that the writer matches with watchers at once, in some 10 ms. More are read as history.
  static let matchedEvents: Int = 200_000
  /// A revision with more events, or more bytes of them, is too large for an event loop.
  static let largeRevision: (events: Int, bytes: Int) = (20_000, 4 << 20)
  /// The longest time to live of a lease, in seconds: etcd's own bound, 285 years.
  public static let maximumLeaseSeconds: Int64 = 9_000_000_000
  /// What dropped views had kept and `publish` looks at, so that freeing keeps up with changing
  /// even if nobody runs maintenance: a batch of a few hundred puts retires about as much.
  public static let reclaimedPerPublish = 4096
  /// Records that maintenance looks at for each new event, so that it soon overtakes a backlog of writes; and the most
  /// for one slice, which then takes some 30 ms.
  static let owedMaintenance: (perEvent: Int, most: Int) = (4, 100_000)
  /// Bytes of records that may be written after a view, however small the store, until nothing newer gets into the nodes
  /// that it shows (`Arena`).
  public static let leastBytesBeforeSealing = 16 << 20
  /// Elements of the trees of keys from which on batches are looked through ahead: those of 100,000 take some megabytes,
  /// as much as a core's own cache holds.
  public static let leastElementsForLookahead = 100_000
  /// Bytes of a user's name, which each of the user's commands carries behind a length of 16 bits.
  public static let maximumUserNameBytes = 65_535
  /// Bytes of one chunk of a snapshot, so that writing, sending and checking one stays short.
  public static let snapshotChunkBytes = 256 << 10
}

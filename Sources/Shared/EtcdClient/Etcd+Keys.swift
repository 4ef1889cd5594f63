import EtcdWire

extension Etcd {
  /// The options of a read.
  public struct GetOptions: Sendable, Hashable {
    /// The sort order of the results.
    public enum Order: Sendable, Hashable {
      /// Sorts by the property, lowest first.
      case ascending(Property)
      /// Sorts by the property, highest first.
      case descending(Property)

      /// A property to sort by.
      public enum Property: Sendable, Hashable {
        /// The key's bytes.
        case key
        /// The key's version.
        case version
        /// The revision that created the key.
        case createRevision
        /// The revision that last modified the key.
        case modRevision
        /// The value's bytes.
        case value
      }
    }

    /// The maximum number of keys to return. `nil` and 0 mean no limit.
    public var limit: Int?
    /// The revision to read at, or `nil` for the latest.
    public var revision: Int64?
    /// The sort order. The default is ascending by key.
    public var order: Order
    /// Whether the member answers from its local data, which is faster than a linearizable read but may be stale.
    public var isSerializable: Bool
    /// Whether to omit values.
    public var keysOnly: Bool
    /// Returns only keys last modified within these revisions. A bound of 0 means unbounded.
    public var modRevisions: ClosedRange<Int64>?
    /// Returns only keys created within these revisions. A bound of 0 means unbounded.
    public var createRevisions: ClosedRange<Int64>?
    var countOnly = false

    /// Creates options. The defaults give a linearizable read of the whole range at the latest revision.
    public init(
      limit: Int? = nil, revision: Int64? = nil, order: Order = .ascending(.key), isSerializable: Bool = false,
      keysOnly: Bool = false, modRevisions: ClosedRange<Int64>? = nil, createRevisions: ClosedRange<Int64>? = nil
    ) {
      self.limit = limit
      self.revision = revision
      self.order = order
      self.isSerializable = isSerializable
      self.keysOnly = keysOnly
      self.modRevisions = modRevisions
      self.createRevisions = createRevisions
    }
  }

  /// The result of a range read.
  public struct GetResult: Sendable {
    /// The matching key-value pairs, in the requested order.
    public var keyValues: [KeyValue]
    /// The number of keys in the range, regardless of the limit.
    public var count: Int
    /// Whether the limit excluded some keys.
    public var hasMore: Bool
    /// The store's current revision, even if an older one was read.
    ///
    /// After reading the latest data, watch from `revision + 1` to miss no change.
    public var revision: Int64
  }

  /// The result of a put.
  public struct PutResult: Sendable {
    /// The revision of the put.
    public var revision: Int64
    /// The previous key-value pair, if it was requested and the key existed.
    public var previous: KeyValue?
  }

  /// The result of a delete.
  public struct DeleteResult: Sendable {
    /// The store's revision after the delete.
    public var revision: Int64
    /// The number of keys deleted.
    public var count: Int
    /// The deleted key-value pairs if they were requested, otherwise empty.
    public var previous: [KeyValue]
  }

  // MARK: Calls

  /// Reads one key.
  ///
  /// - Returns: The key-value pair, or `nil` if the key doesn't exist.
  public func get(
    _ key: some EtcdBytes, options: GetOptions = GetOptions()
  ) async throws(EtcdClientError) -> KeyValue? {
    try await get(.key(key), options: options).keyValues.first
  }

  /// Reads a range of keys in one response.
  ///
  /// For large ranges, use ``keyValues(in:options:)``.
  ///
  /// - Throws: ``EtcdClientError/Code/compacted`` or ``EtcdClientError/Code/futureRevision`` if the requested revision
  ///   is unavailable.
  public func get(
    _ range: KeyRange, options: GetOptions = GetOptions()
  ) async throws(EtcdClientError) -> GetResult {
    try await call("KV/Range", options.withRequest(range) { $0.encoded() }, isSafe: true) { GetResult($0) }
  }

  /// Returns the number of keys in a range without fetching them.
  public func count(
    _ range: KeyRange, options: GetOptions = GetOptions()
  ) async throws(EtcdClientError) -> Int {
    var options = options
    options.countOnly = true
    return try await get(range, options: options).count
  }

  /// Creates or updates a key.
  ///
  /// - Parameters:
  ///   - key: The key, which must not be empty.
  ///   - value: The new value.
  ///   - lease: The lease to attach the key to. `nil` detaches the key from any lease.
  ///   - returnsPrevious: Whether the result includes the previous key-value pair.
  /// - Returns: The new revision and, if requested, the previous pair.
  /// - Throws: ``EtcdClientError/Code/outcomeUnknown`` if the write may have been applied;
  ///   ``EtcdClientError/Code/leaseNotFound`` if the lease doesn't exist.
  @discardableResult
  public func put(
    _ key: some EtcdBytes, _ value: some EtcdBytes, lease: Lease? = nil, returnsPrevious: Bool = false
  ) async throws(EtcdClientError) -> PutResult {
    let put = Operation.Put(
      key: key.etcdBytes, value: value.etcdBytes, lease: lease, returnsPrevious: returnsPrevious)
    return try await call("KV/Put", put.withRequest { $0.encoded() }, isSafe: false) { PutResult($0) }
  }

  /// Deletes one key. A missing key is not an error.
  @discardableResult
  public func delete(
    _ key: some EtcdBytes, returnsPrevious: Bool = false
  ) async throws(EtcdClientError) -> DeleteResult {
    try await delete(.key(key), returnsPrevious: returnsPrevious)
  }

  /// Atomically deletes all keys in a range.
  @discardableResult
  public func delete(
    _ range: KeyRange, returnsPrevious: Bool = false
  ) async throws(EtcdClientError) -> DeleteResult {
    let request = Operation.withDeletion(of: range, returnsPrevious) { $0.encoded() }
    return try await call("KV/DeleteRange", request, isSafe: false) { DeleteResult($0) }
  }

  /// Discards the history before a revision.
  ///
  /// - Parameters:
  ///   - revision: The oldest revision that stays readable.
  ///   - isPhysical: Whether to wait until the compacted data has been removed.
  /// - Throws: ``EtcdClientError/Code/compacted`` if the revision is already compacted;
  ///   ``EtcdClientError/Code/futureRevision`` if it doesn't exist yet.
  public func compact(at revision: Int64, isPhysical: Bool = false) async throws(EtcdClientError) {
    var request = CompactionRequest()
    request.revision = revision
    request.physical = isPhysical
    // Not safe to retry: a second attempt would fail with "compacted", although the caller compacted only once.
    try await call("KV/Compact", request.encoded(), isSafe: false) { (_: HeaderOnlyResponse) in }
  }
}

extension Etcd.GetOptions {
  /// Calls `body` with the request, which borrows the range's bytes.
  func withRequest<Result>(_ range: Etcd.KeyRange, _ body: (RangeRequest) -> Result) -> Result {
    range.withBytes { first, end in
      var request = RangeRequest()
      request.key = first
      request.rangeEnd = end
      request.limit = Int64(limit ?? 0)
      request.revision = revision ?? 0
      request.serializable = isSerializable
      request.keysOnly = keysOnly
      request.countOnly = countOnly
      request.minModRevision = modRevisions?.lowerBound ?? 0
      request.maxModRevision = modRevisions?.upperBound ?? 0
      request.minCreateRevision = createRevisions?.lowerBound ?? 0
      request.maxCreateRevision = createRevisions?.upperBound ?? 0
      switch order {
      // This is the store's default order. Requesting it explicitly would cost a sort.
      case .ascending(.key): break
      case .ascending(let property):
        request.sortOrder = .ascending
        request.sortTarget = property.target
      case .descending(let property):
        request.sortOrder = .descending
        request.sortTarget = property.target
      }
      return body(request)
    }
  }
}

extension Etcd.GetOptions.Order.Property {
  fileprivate var target: RangeRequest.SortTarget {
    switch self {
    case .key: .key
    case .version: .version
    case .createRevision: .createRevision
    case .modRevision: .modRevision
    case .value: .value
    }
  }
}

extension Etcd.GetResult {
  init(_ answer: RangeResponse) {
    keyValues = answer.keyValues.map { Etcd.KeyValue($0) }
    count = Int(clamping: answer.count)
    hasMore = answer.more
    revision = answer.header?.revision ?? 0
  }
}

extension Etcd.PutResult {
  init(_ answer: PutResponse) {
    revision = answer.header?.revision ?? 0
    previous = answer.previous.map { Etcd.KeyValue($0) }
  }
}

extension Etcd.DeleteResult {
  init(_ answer: DeleteRangeResponse) {
    revision = answer.header?.revision ?? 0
    count = Int(clamping: answer.deleted)
    previous = answer.previous.map { Etcd.KeyValue($0) }
  }
}

import EtcdWire

extension Etcd {
  /// Atomically evaluates comparisons and runs one of two lists of operations. All writes share one revision.
  ///
  ///     let result = try await etcd.transaction(
  ///       if: [.doesNotExist("jobs/7/worker")],
  ///       then: [.put("jobs/7/worker", "host-1", lease: lease)],
  ///       else: [.get("jobs/7/worker")])
  ///
  /// - Parameters:
  ///   - comparisons: The conditions to check. An empty list succeeds.
  ///   - operations: The operations to run if all comparisons succeed.
  ///   - alternatives: The operations to run otherwise.
  /// - Returns: Which branch ran, and its results. A failed comparison is not an error.
  /// - Throws: ``EtcdClientError/Code/outcomeUnknown`` if the transaction has writes and may have been applied.
  @discardableResult
  public func transaction(
    if comparisons: [Comparison] = [], then operations: [Operation], else alternatives: [Operation] = []
  ) async throws(EtcdClientError) -> TransactionResult {
    var request: [UInt8] = []
    Operation.append(comparisons, operations, alternatives, to: &request)
    let isRead = operations.allSatisfy(\.isRead) && alternatives.allSatisfy(\.isRead)
    return try await call("KV/Txn", request, isSafe: isRead) { TransactionResult($0) }
  }

  /// A transaction's condition on a key, or on every key in a range.
  public struct Comparison: Sendable, Hashable {
    /// How the stored property must relate to the given operand.
    public enum Relation: Sendable, Hashable {
      /// The property equals the operand.
      case equal
      /// The property differs from the operand.
      case notEqual
      /// The property is less than the operand.
      case less
      /// The property is greater than the operand.
      case greater
    }

    fileprivate enum Operand: Hashable {
      case version(Int64)
      case createRevision(Int64)
      case modRevision(Int64)
      case value([UInt8])
      case lease(Int64)
    }

    fileprivate let range: KeyRange
    fileprivate let relation: Relation
    fileprivate let operand: Operand

    /// Succeeds if the key exists.
    public static func exists(_ key: some EtcdBytes) -> Comparison {
      createRevision(of: .key(key), .greater, 0)
    }

    /// Succeeds if the key doesn't exist.
    public static func doesNotExist(_ key: some EtcdBytes) -> Comparison {
      createRevision(of: .key(key), .equal, 0)
    }

    /// Compares a key's value in byte order. Always fails for a missing key.
    public static func value(
      of key: some EtcdBytes, _ relation: Relation, _ value: some EtcdBytes
    ) -> Comparison {
      Comparison(range: .key(key), relation: relation, operand: .value(value.etcdBytes))
    }

    /// Compares a key's mod revision, which is 0 for a missing key.
    public static func modRevision(
      of key: some EtcdBytes, _ relation: Relation, _ revision: Int64
    ) -> Comparison {
      modRevision(of: .key(key), relation, revision)
    }

    /// Compares the mod revision of every key in a range.
    public static func modRevision(
      of range: KeyRange, _ relation: Relation, _ revision: Int64
    ) -> Comparison {
      Comparison(range: range, relation: relation, operand: .modRevision(revision))
    }

    /// Compares a key's create revision, which is 0 for a missing key.
    public static func createRevision(
      of key: some EtcdBytes, _ relation: Relation, _ revision: Int64
    ) -> Comparison {
      createRevision(of: .key(key), relation, revision)
    }

    /// Compares the create revision of every key in a range.
    public static func createRevision(
      of range: KeyRange, _ relation: Relation, _ revision: Int64
    ) -> Comparison {
      Comparison(range: range, relation: relation, operand: .createRevision(revision))
    }

    /// Compares a key's version, which is 0 for a missing key.
    public static func version(
      of key: some EtcdBytes, _ relation: Relation, _ version: Int64
    ) -> Comparison {
      Comparison(range: .key(key), relation: relation, operand: .version(version))
    }

    /// Compares the ID of a key's lease, which is 0 if it has none.
    public static func lease(of key: some EtcdBytes, _ relation: Relation, _ lease: Lease) -> Comparison {
      Comparison(range: .key(key), relation: relation, operand: .lease(lease.id))
    }
  }

  /// An operation in a transaction.
  public enum Operation: Sendable, Hashable {
    /// Reads a range of keys.
    case get(KeyRange, options: GetOptions)
    /// Creates or updates a key.
    case put(Put)
    /// Deletes a range of keys, optionally returning the deleted pairs.
    case delete(KeyRange, returnsPrevious: Bool)
    /// Runs a nested transaction.
    indirect case transaction(if: [Comparison], then: [Operation], else: [Operation])

    /// The arguments of a put operation.
    public struct Put: Sendable, Hashable {
      /// The key to write.
      public var key: [UInt8]
      /// The new value.
      public var value: [UInt8]
      /// The lease to attach the key to, or `nil` for none.
      public var lease: Lease?
      /// Whether the result includes the previous key-value pair.
      public var returnsPrevious: Bool
    }

    /// Returns an operation that reads one key.
    public static func get(_ key: some EtcdBytes) -> Operation { .get(.key(key), options: GetOptions()) }

    /// Returns an operation that creates or updates a key.
    public static func put(
      _ key: some EtcdBytes, _ value: some EtcdBytes, lease: Lease? = nil, returnsPrevious: Bool = false
    ) -> Operation {
      .put(Put(key: key.etcdBytes, value: value.etcdBytes, lease: lease, returnsPrevious: returnsPrevious))
    }

    /// Returns an operation that deletes one key.
    public static func delete(_ key: some EtcdBytes) -> Operation {
      .delete(.key(key), returnsPrevious: false)
    }
  }

  /// The result of a transaction.
  public struct TransactionResult: Sendable {
    /// Whether all comparisons succeeded, so that the `then` branch ran.
    public var succeeded: Bool
    /// The store's revision after the transaction.
    public var revision: Int64
    /// The results of the branch that ran, in the order of its operations.
    public var results: [OperationResult]
  }

  /// The result of one operation in a transaction.
  public enum OperationResult: Sendable {
    /// The result of a read.
    case get(GetResult)
    /// The result of a put.
    case put(PutResult)
    /// The result of a delete.
    case delete(DeleteResult)
    /// The result of a nested transaction.
    indirect case transaction(TransactionResult)

    /// The first pair that a read found, or `nil` for an empty read or another operation.
    public var keyValue: KeyValue? {
      if case .get(let result) = self { result.keyValues.first } else { nil }
    }
  }
}

// MARK: On the wire

extension Etcd.Operation {
  fileprivate var isRead: Bool {
    switch self {
    case .get: true
    case .put, .delete: false
    case .transaction(_, let operations, let alternatives):
      operations.allSatisfy(\.isRead) && alternatives.allSatisfy(\.isRead)
    }
  }

  /// Appends a transaction's fields.
  fileprivate static func append(
    _ comparisons: [Etcd.Comparison], _ operations: [Etcd.Operation], _ alternatives: [Etcd.Operation],
    to output: inout [UInt8]
  ) {
    for comparison in comparisons { comparison.append(to: &output) }
    for operation in operations { operation.append(field: 2, to: &output) }
    for operation in alternatives { operation.append(field: 3, to: &output) }
  }

  private func append(field: UInt32, to output: inout [UInt8]) {
    switch self {
    case .get(let range, let options):
      options.withRequest(range) { output.append(field: field, message: RequestOp(.range($0))) }
    case .put(let put):
      put.withRequest { output.append(field: field, message: RequestOp(.put($0))) }
    case .delete(let range, let returnsPrevious):
      Self.withDeletion(of: range, returnsPrevious) {
        output.append(field: field, message: RequestOp(.deleteRange($0)))
      }
    case .transaction(let comparisons, let operations, let alternatives):
      let outer = output.beginMessage(field: field)
      let inner = output.beginMessage(field: ResponseOp.Field.txn)
      Self.append(comparisons, operations, alternatives, to: &output)
      output.endMessage(inner)
      output.endMessage(outer)
    }
  }

  static func withDeletion<Result>(
    of range: Etcd.KeyRange, _ returnsPrevious: Bool, _ body: (DeleteRangeRequest) -> Result
  ) -> Result {
    range.withBytes { first, end in
      var request = DeleteRangeRequest()
      request.key = first
      request.rangeEnd = end
      request.wantsPrevious = returnsPrevious
      return body(request)
    }
  }
}

extension Etcd.Operation.Put {
  /// Calls `body` with the request, which borrows the key's and value's bytes.
  func withRequest<Result>(_ body: (PutRequest) -> Result) -> Result {
    key.withUnsafeBytes { key in
      value.withUnsafeBytes { value in
        var request = PutRequest()
        request.key = key
        request.value = value
        request.lease = lease?.id ?? 0
        request.wantsPrevious = returnsPrevious
        return body(request)
      }
    }
  }
}

extension Etcd.Comparison {
  fileprivate func append(to output: inout [UInt8]) {
    range.withBytes { first, end in
      var compare = Compare()
      compare.key = first
      compare.rangeEnd = end
      compare.relation =
        switch relation {
        case .equal: .equal
        case .notEqual: .notEqual
        case .less: .less
        case .greater: .greater
        }
      switch operand {
      case .version(let number): (compare.target, compare.operand) = (.version, .version(number))
      case .createRevision(let number):
        (compare.target, compare.operand) = (.createRevision, .createRevision(number))
      case .modRevision(let number): (compare.target, compare.operand) = (.modRevision, .modRevision(number))
      case .lease(let number): (compare.target, compare.operand) = (.lease, .lease(number))
      case .value(let value):
        value.withUnsafeBytes {
          (compare.target, compare.operand) = (.value, .value($0))
          output.append(field: 1, message: compare)
        }
        return
      }
      output.append(field: 1, message: compare)
    }
  }
}

extension Etcd.TransactionResult {
  fileprivate init(_ answer: TxnResponse) {
    succeeded = answer.succeeded
    revision = answer.header?.revision ?? 0
    results = answer.responses.compactMap {
      switch $0.response {
      case .none: nil
      case .range(let answer): .get(Etcd.GetResult(answer))
      case .put(let answer): .put(Etcd.PutResult(answer))
      case .deleteRange(let answer): .delete(Etcd.DeleteResult(answer))
      case .txn(let answer): .transaction(Etcd.TransactionResult(answer))
      }
    }
  }
}

extension Etcd {
  /// A held distributed lock.
  public struct Lock: Sendable {
    /// The holder's key.
    public let key: String
    /// The key's create revision, which increases with each holder and can serve as a fencing token.
    public let revision: Int64
    /// A comparison that succeeds only while the lock is held. Use it to guard transactions:
    ///
    ///     try await etcd.transaction(if: [lock.ownership], then: [.put("balance", "12")])
    public let ownership: Comparison
    /// The lock's lease. Keys attached to it are deleted when the lock is released.
    public let lease: Lease

    init(_ candidate: Candidate) {
      key = candidate.key
      revision = candidate.revision
      ownership = candidate.ownership
      lease = candidate.lease
    }
  }

  /// Waits for a lock and holds it while `body` runs.
  ///
  ///     try await etcd.withLock("jobs/cleanup") { lock in try await cleanUp() }
  ///
  /// Locks are compatible with etcd's Go client and `etcdctl lock`. They are granted in request order and are not
  /// reentrant.
  ///
  /// - Parameters:
  ///   - name: The lock's name.
  ///   - ttl: The lease's time to live, which bounds how long others wait if this process dies.
  ///   - body: The work to do under the lock. It is cancelled if the lease is lost.
  /// - Returns: The result of `body`.
  /// - Throws: ``EtcdClientError/Code/leaseExpired`` if the lease is lost, or the error of `body` or of a failed
  ///   request.
  public func withLock<Result: Sendable>(
    _ name: String, ttl: Duration = .seconds(60), _ body: @escaping @Sendable (Lock) async throws -> Result
  ) async throws -> Result {
    try await withLease(ttl: ttl) { lease in
      let candidate = try await Candidate(self, name: name, value: [], lease: lease)
      try await candidate.waitUntilFirst()
      return try await body(Lock(candidate))
    }
  }

  /// Runs `body` under a lock like ``withLock(_:ttl:_:)``, but doesn't wait for another holder.
  ///
  /// - Returns: The result of `body`, or `nil` without calling it if the lock is already held.
  public func withLockIfAvailable<Result: Sendable>(
    _ name: String, ttl: Duration = .seconds(60), _ body: @escaping @Sendable (Lock) async throws -> Result
  ) async throws -> Result? {
    try await withLease(ttl: ttl) { lease in
      let candidate = try await Candidate(self, name: name, value: [], lease: lease)
      guard try await candidate.predecessor() == nil else { return nil }
      return try await body(Lock(candidate))
    }
  }
}

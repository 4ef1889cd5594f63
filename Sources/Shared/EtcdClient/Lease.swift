import EtcdWire

extension Etcd {
  /// A time to live shared by keys, which are deleted when the lease expires or is revoked.
  ///
  ///     let lease = try await etcd.grantLease(ttl: .seconds(30))
  ///     try await etcd.put("sessions/7", "active", lease: lease)
  public struct Lease: Sendable, Hashable {
    /// The lease's ID.
    public var id: Int64
    /// The time to live that the server granted, in whole seconds.
    public var ttl: Duration

    /// Refers to an existing lease, without contacting the cluster.
    public init(id: Int64, ttl: Duration) {
      self.id = id
      self.ttl = ttl
    }
  }

  /// The current state of a lease.
  public struct LeaseStatus: Sendable {
    /// The time until the lease expires unless it is renewed.
    public var remaining: Duration
    /// The time to live that the server granted.
    public var grantedTTL: Duration
    /// The attached keys if they were requested, otherwise empty.
    public var keys: [[UInt8]]
  }

  // MARK: Leases that renew themselves

  /// Grants a lease, keeps it alive while `body` runs, then revokes it, which deletes its keys.
  ///
  ///     try await etcd.withLease(ttl: .seconds(10)) { lease in
  ///       try await etcd.put("services/api/\(id)", address, lease: lease)
  ///       try await server.run()
  ///     }
  ///
  /// If revoking fails, the lease is left to expire.
  ///
  /// - Parameters:
  ///   - ttl: The time to live, rounded up to whole seconds.
  ///   - body: The work to do. It is cancelled if the lease is revoked or can't be renewed in time.
  /// - Returns: The result of `body`.
  /// - Throws: ``EtcdClientError/Code/leaseExpired`` if the lease is lost, or the error of `body` or of a failed
  ///   request.
  public func withLease<Result: Sendable>(
    ttl: Duration, _ body: @escaping @Sendable (Lease) async throws -> Result
  ) async throws -> Result {
    let start = ContinuousClock.now
    let lease = try await grantLease(ttl: ttl)
    do {
      let result = try await withThrowingTaskGroup(of: Result?.self) { group in
        group.addTask { try await body(lease) }
        group.addTask {
          try await keepAlive(lease, since: start)
          return nil
        }
        // The first task to finish cancels the other. The renewal task only ever finishes by throwing.
        defer { group.cancelAll() }
        while let result = try await group.next() {
          if let result { return result }
        }
        throw EtcdClientError(.cancelled, "the task was cancelled")
      }
      await giveUp(lease)
      return result
    } catch {
      await giveUp(lease)
      throw error
    }
  }

  /// Revokes a lease even if the task is cancelled. If that fails, the lease is left to expire.
  private func giveUp(_ lease: Lease) async {
    let timeout = min(requestTimeout, lease.ttl)
    await Task {
      do throws(EtcdClientError) { try await revokeLease(lease, timeout: timeout) } catch {}
    }.value
  }

  /// Renews a lease immediately and then every third of its time to live. Never returns normally.
  ///
  /// - Throws: ``EtcdClientError/Code/leaseExpired`` if the lease is lost, ``EtcdClientError/Code/cancelled`` if the
  ///   task is cancelled, or any error of the first renewal.
  public func keepAlive(_ lease: Lease) async throws(EtcdClientError) {
    try await keepAlive(lease, since: try await renewed(lease))
  }

  /// - Parameter start: a time just before the last renewal, so the lease lasts at least until `start` plus its TTL.
  private func keepAlive(_ lease: Lease, since start: ContinuousClock.Instant) async throws(EtcdClientError) {
    var start = start
    var pause = lease.ttl / 3
    while true {
      do { try await Task.sleep(for: pause) } catch { throw EtcdClientError(.cancelled, "the task was cancelled") }
      let expiry = start + lease.ttl
      do throws(EtcdClientError) {
        start = try await renewed(lease, within: expiry - ContinuousClock.now)
        pause = lease.ttl / 3
      } catch {
        switch error.code {
        case .cancelled where Task.isCancelled: throw error
        case .leaseExpired: throw error
        default: break
        }
        if ContinuousClock.now >= expiry {
          throw EtcdClientError(.leaseExpired, "the lease could not be renewed in time: \(error.message)", cause: error)
        }
        pause = .milliseconds(100)
      }
    }
  }

  /// - Returns: a moment before the renewal took place.
  private func renewed(
    _ lease: Lease, within left: Duration? = nil
  ) async throws(EtcdClientError) -> ContinuousClock.Instant {
    let start = ContinuousClock.now
    let timeout = left.map { max(min($0, requestTimeout), .milliseconds(1)) }
    guard try await keepAliveOnce(lease, timeout: timeout) > .zero else {
      throw EtcdClientError(.leaseExpired, EtcdWire.EtcdError.leaseNotFound.text)
    }
    return start
  }

  // MARK: Calls

  /// Grants a lease that expires unless it is renewed.
  ///
  /// For automatic renewal, use ``withLease(ttl:_:)``.
  ///
  /// - Parameter ttl: The time to live, rounded up to whole seconds.
  /// - Returns: The lease, whose time to live may be longer than requested.
  public func grantLease(ttl: Duration) async throws(EtcdClientError) -> Lease {
    var request = LeaseGrantRequest()
    request.timeToLive = ttl.components.seconds + (ttl.components.attoseconds > 0 ? 1 : 0)
    // Safe to retry, because a surplus lease does no harm: it expires.
    return try await call("Lease/LeaseGrant", request.encoded(), isSafe: true) { (answer: LeaseGrantResponse) in
      Lease(id: answer.id, ttl: .seconds(answer.timeToLive))
    }
  }

  /// Revokes a lease and deletes its keys.
  ///
  /// - Throws: ``EtcdClientError/Code/leaseNotFound`` if the lease doesn't exist.
  public func revokeLease(_ lease: Lease) async throws(EtcdClientError) {
    try await revokeLease(lease, timeout: requestTimeout)
  }

  private func revokeLease(_ lease: Lease, timeout: Duration) async throws(EtcdClientError) {
    var request = LeaseRevokeRequest()
    request.id = lease.id
    try await call("Lease/LeaseRevoke", request.encoded(), isSafe: false, timeout: timeout) {
      (_: LeaseRevokeResponse) in
    }
  }

  /// Renews a lease once.
  ///
  /// - Returns: The new time to live, or zero if the lease no longer exists.
  @discardableResult
  public func keepAliveOnce(_ lease: Lease) async throws(EtcdClientError) -> Duration {
    try await keepAliveOnce(lease, timeout: nil)
  }

  private func keepAliveOnce(_ lease: Lease, timeout: Duration?) async throws(EtcdClientError) -> Duration {
    var request = LeaseKeepAliveRequest()
    request.id = lease.id
    // LeaseKeepAlive is a bidirectional stream, of which this uses one request and one response.
    return try await call("Lease/LeaseKeepAlive", request.encoded(), isSafe: true, timeout: timeout) {
      (answer: LeaseKeepAliveResponse) in .seconds(max(0, answer.timeToLive))
    }
  }

  /// Reads a lease's remaining time and, if `returnsKeys` is true, its attached keys.
  ///
  /// - Returns: The status, or `nil` if the lease no longer exists.
  public func timeToLive(
    of lease: Lease, returnsKeys: Bool = false
  ) async throws(EtcdClientError) -> LeaseStatus? {
    var request = LeaseTimeToLiveRequest()
    request.id = lease.id
    request.wantsKeys = returnsKeys
    return try await call("Lease/LeaseTimeToLive", request.encoded(), isSafe: true) {
      (answer: LeaseTimeToLiveResponse) in
      guard answer.timeToLive >= 0 else { return nil }
      return LeaseStatus(
        remaining: .seconds(answer.timeToLive), grantedTTL: .seconds(answer.grantedTimeToLive),
        keys: answer.keys.map { Array($0.bytes) })
    }
  }

  /// Returns the IDs of all leases in the cluster.
  public func leaseIDs() async throws(EtcdClientError) -> [Int64] {
    try await call("Lease/LeaseLeases", [], isSafe: true) { (answer: LeaseLeasesResponse) in
      answer.leases.map(\.id)
    }
  }
}

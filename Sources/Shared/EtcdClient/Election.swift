extension Etcd {
  /// Returns the election with the given name, without contacting the cluster.
  public func election(_ name: String) -> Election { Election(etcd: self, name: name) }

  /// A leader election, compatible with etcd's Go client and `etcdctl elect`.
  ///
  ///     for try await leader in etcd.election("scheduler").leaders() { print(leader.valueString) }
  public struct Election: Sendable {
    fileprivate let etcd: Etcd
    /// The election's name. Candidates' keys have this name and a slash as their prefix.
    public let name: String

    /// Waits to be elected, runs `body` as the leader, then resigns.
    ///
    ///     try await etcd.election("scheduler").campaign(as: "host-1") { leadership in try await schedule() }
    ///
    /// - Parameters:
    ///   - value: The value that observers see, such as the leader's address.
    ///   - ttl: The lease's time to live, which bounds how long other candidates wait if this process dies.
    ///   - body: The work to do as the leader. It is cancelled if the lease is lost.
    /// - Returns: The result of `body`.
    /// - Throws: ``EtcdClientError/Code/leaseExpired`` if the lease is lost, or the error of `body` or of a failed
    ///   request.
    public func campaign<Result: Sendable>(
      as value: some EtcdBytes, ttl: Duration = .seconds(60),
      _ body: @escaping @Sendable (Leadership) async throws -> Result
    ) async throws -> Result {
      try await etcd.withLease(ttl: ttl) { lease in
        let candidate = try await Candidate(etcd, name: name, value: value.etcdBytes, lease: lease)
        try await candidate.waitUntilFirst()
        return try await body(Leadership(candidate))
      }
    }

    /// Returns the leader's key and value, or `nil` if there is no leader.
    public func leader() async throws(EtcdClientError) -> KeyValue? { try await first().leader }

    fileprivate func first() async throws(EtcdClientError) -> (leader: KeyValue?, revision: Int64) {
      let result = try await etcd.get(.prefix(name + "/"), options: .init(limit: 1, order: .ascending(.createRevision)))
      return (result.keyValues.first, result.revision)
    }

    /// Returns an endless sequence of the current leader, later leaders and the values that they proclaim.
    public func leaders() -> Leaders { Leaders(election: self) }
  }

  /// The leadership held by an elected candidate.
  public struct Leadership: Sendable {
    private let candidate: Candidate

    fileprivate init(_ candidate: Candidate) { self.candidate = candidate }

    /// The leader's key.
    public var key: String { candidate.key }
    /// The key's create revision, which increases with each leader and can serve as a fencing token.
    public var revision: Int64 { candidate.revision }
    /// A comparison that succeeds only while this leadership is held. Use it to guard transactions.
    public var ownership: Comparison { candidate.ownership }
    /// The leader's lease. Keys attached to it are deleted when the campaign ends.
    public var lease: Lease { candidate.lease }

    /// Updates the leader's value without a new election.
    ///
    /// - Throws: ``EtcdClientError/Code/notLeader`` if the leadership was lost.
    public func proclaim(_ value: some EtcdBytes) async throws(EtcdClientError) {
      let result = try await candidate.etcd.transaction(
        if: [ownership], then: [.put(key, value, lease: lease)])
      guard result.succeeded else { throw EtcdClientError(.notLeader, "election: not leader") }
    }
  }
}

extension Etcd.Election {
  /// An endless sequence of an election's leaders and their value updates.
  public struct Leaders: AsyncSequence, Sendable {
    fileprivate let election: Etcd.Election

    /// Creates an iterator that starts with the current leader.
    public func makeAsyncIterator() -> Iterator { Iterator(election: election) }

    /// An iterator over an election's leaders.
    public struct Iterator: AsyncIteratorProtocol {
      private let election: Etcd.Election
      /// A watch on the key of the leader that was returned last.
      private var changes: Etcd.Watch.Iterator?

      fileprivate init(election: Etcd.Election) { self.election = election }

      /// Waits for the next leader or value update. Never returns `nil`.
      public mutating func next(
        isolation actor: isolated (any Actor)?
      ) async throws(EtcdClientError) -> Etcd.KeyValue? {
        while true {
          do throws(EtcdClientError) {
            if let event = try await changes?.next(isolation: actor), event.kind == .put { return event.keyValue }
            changes = nil
            let (leader, revision) = try await election.first()
            if let leader {
              changes = try await election.etcd.watch(.key(leader.key), from: revision + 1).makeAsyncIterator()
              return leader
            }
            // There is no leader, so wait for a candidate. The next one becomes the leader, unless it has already left.
            var candidates = try await election.etcd.watch(
              .prefix(election.name + "/"), from: revision + 1, kinds: [.put]
            ).makeAsyncIterator()
            _ = try await candidates.next(isolation: actor)
          } catch {
            // If the revision was compacted meanwhile, the next iteration reads the leader again.
            changes = nil
            if error.code != .compacted { throw error }
          }
        }
      }

      /// Waits for the next leader or value update. Never returns `nil`.
      public mutating func next() async throws(EtcdClientError) -> Etcd.KeyValue? {
        try await next(isolation: nil)
      }
    }
  }
}

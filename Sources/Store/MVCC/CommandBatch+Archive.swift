import Primitives

// What a restore to a time or a revision needs of a batch.

extension CommandBatch {
  /// Appends the time at which a batch is proposed. A payload that already has a time stays as it is.
  ///
  /// - Parameter time: microseconds since 1970.
  public static func stamp(_ payload: inout [UInt8], at time: Int64) {
    guard payload.count >= headerSize, payload[1] == 0 else { return }
    payload[1] = timeFlag
    payload.append(littleEndian: time)
  }

  /// The time that `stamp` appended; nil for any other payload.
  public static func time(of payload: [UInt8]) -> Int64? {
    guard payload.count >= headerSize + timeSize, payload[0] == formatVersion, payload[1] == timeFlag else {
      return nil
    }
    return payload.withUnsafeBytes {
      Int64(littleEndian: $0.loadUnaligned(fromByteOffset: $0.count - timeSize, as: Int64.self))
    }
  }

  /// Splits a batch into batches that make at most one revision each, and together have the same effect.
  public static func split(_ payload: [UInt8]) -> [[UInt8]] {
    var parts: [[UInt8]] = []
    func add(_ appendCommand: (inout [UInt8]) -> Void) {
      var part: [UInt8] = []
      Header(count: 1, proposer: NodeID(0), firstSequence: 0).append(to: &part)
      appendCommand(&part)
      parts.append(part)
    }
    forEachCommand(in: payload) { command in
      // Each lease that ends takes a revision of its own.
      var body: ByteReader = ByteReader(command.body)
      if command.kind == .leaseExpire, let term = try? body.read(UInt64.self),
        let count = try? body.read(UInt32.self), body.remaining == 8 * Int(count)
      {
        for lease in endedLeases(command.kind, command.body) {
          add { appendLeaseExpire(term: Term(term), leases: [lease], to: &$0) }
        }
      } else {
        add {
          append(command.kind, extra: command.extra, authorization: command.authorization, body: command.body, to: &$0)
        }
      }
    }
    return parts
  }
}

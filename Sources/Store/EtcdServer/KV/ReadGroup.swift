import HTTP2
import Primitives

/// Linearizable reads that share one ReadIndex round.
struct ReadGroup {
  /// Small, since hundreds wait at a time.
  struct Read {
    let call: Call
    fileprivate let count: UInt32
    /// A one-based index into `callers`; zero for `Caller.unchecked`.
    fileprivate let caller: UInt32
    /// Where the request is in the group's bytes.
    fileprivate let start: Int

    /// The request, given the group's `bytes`.
    func message(in bytes: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
      UnsafeRawBufferPointer(start: bytes.baseAddress.map { $0 + start }, count: Int(count))
    }
  }

  private(set) var reads: [Read] = []
  /// When the first read came.
  private(set) var begun = Instant.origin
  /// When its round was requested.
  var askedAt: Instant = .origin
  /// The encoded requests, concatenated.
  private(set) var bytes: [UInt8] = []
  private var callers: [Caller] = []

  var isEmpty: Bool { reads.isEmpty }

  init() {}

  /// An empty group with room for as much as the last one had.
  init(after last: ReadGroup) {
    reads.reserveCapacity(min(last.reads.count, 256))
    bytes.reserveCapacity(min(last.bytes.count, 16 << 10))
  }

  mutating func append(_ call: Call, _ request: UnsafeRawBufferPointer, _ caller: Caller) {
    var place: UInt32 = 0
    if caller.isChecked {
      if callers.last != caller { callers.append(caller) }
      place = UInt32(callers.count)
    }
    if reads.isEmpty { begun = call.connection.receivedAt }
    reads.append(Read(call: call, count: UInt32(request.count), caller: place, start: bytes.count))
    bytes.append(contentsOf: request)
  }

  func caller(of read: Read) -> Caller { read.caller == 0 ? .unchecked : callers[Int(read.caller) - 1] }
}

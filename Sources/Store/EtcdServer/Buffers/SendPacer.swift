import HTTP2
import NIOCore
import Synchronization

/// Decides how much the calls of one event loop may send, and when they may resume. `ClientMemory` describes the rules.
final class SendPacer {
  let memory: ClientMemory
  let readTurns: ReadTurns = ReadTurns()
  let sharedEvents: SharedEvents
  /// Called when a waiting call should try again. Set once, by `ServerLoop`.
  var onRoom: (Call) -> Void = { _ in }

  private let eventLoop: any EventLoop
  private var sockets: [ObjectIdentifier: ClientSocket] = [:]
  /// Calls that wait for memory, oldest first, each once.
  private var waiting: CircularBuffer<Call> = []
  private var waitingKeys: Set<StreamKey> = []
  private var isRetryScheduled: Bool = false

  init(eventLoop: any EventLoop, memory: ClientMemory) {
    self.eventLoop = eventLoop
    self.memory = memory
    sharedEvents = SharedEvents(held: memory.held)
  }

  func add(_ socket: ClientSocket) {
    sockets[ObjectIdentifier(socket)] = socket
    memory.connections.add(1, ordering: .relaxed)
  }

  func remove(_ socket: ClientSocket) {
    sockets[ObjectIdentifier(socket)] = nil
    memory.connections.subtract(1, ordering: .relaxed)
  }

  // MARK: Sending

  /// The size that a call's next piece should have; zero if its client must read first.
  ///
  /// - Parameter ahead: how many bytes may wait on the stream while memory is ample.
  func room(for call: Call, ahead: Int) -> Int {
    if memory.level == .ample { return call.queuedBytes < ahead ? ahead : 0 }
    if call.queuedBytes > 0 || call.socket?.isBehind == true { return 0 }
    // Allow one byte even if the flow-control window is closed: only a stream with queued data is notified when it
    // opens.
    return max(min(call.connection.sendWindow(on: call.stream), memory.pieceBytes), 1)
  }

  /// Whether there is memory for a piece that can't be made smaller.
  func admits(_ bytes: Int, for call: Call) -> Bool {
    switch memory.level {
    case .ample, .scarce: true
    case .full:
      bytes <= min(call.connection.sendWindow(on: call.stream), EtcdServerLimits.smallPieceBytes)
        && call.socket?.isBehind != true
    case .exceeded: false
    }
  }

  /// Counts a piece before the next call asks for room. May flush, and so end the call.
  func didSend(on call: Call) {
    guard let socket = call.socket, let http2 = socket.http2 else { return }
    let unsent = http2.connection.output.count + http2.connection.queuedBytes
    if unsent < EtcdServerLimits.leastPieceBytes / 4 { return }
    if memory.level != .ample, call.queuedBytes > 0 || http2.connection.output.count >= memory.pieceBytes / 4 {
      socket.limitPump()
      http2.flush()
    }
    http2.account()
  }

  // MARK: Waiting

  /// For a call without room or memory: its service's `writable` is called when it should try again.
  func wait(_ call: Call) {
    // The connection reports when the stream's queue is empty.
    if call.queuedBytes > 0 { return }
    if let socket = call.socket, socket.isBehind { socket.waiting[call.key] = call } else { waitForMemory(call) }
  }

  func waitForMemory(_ call: Call) {
    if waitingKeys.insert(call.key).inserted { waiting.append(call) }
    scheduleRetry()
  }

  /// Retries the waiting calls on a timer, since any event loop may free the memory.
  private func scheduleRetry() {
    if isRetryScheduled || waiting.isEmpty { return }
    isRetryScheduled = true
    eventLoop.assumeIsolated().scheduleTask(in: EtcdServerLimits.memoryRetryInterval) { [self] in
      for _ in 0..<min(waiting.count, EtcdServerLimits.memoryRetryCalls) where !memory.isFull {
        let call = waiting.removeFirst()
        waitingKeys.remove(call.key)
        if call.isOpen { onRoom(call) }
      }
      isRetryScheduled = false
      scheduleRetry()
    }
  }

  // MARK: Stalled connections

  /// Forgets the calls that ended while they waited. If memory is full, closes the stalled connections that hold the most.
  func keepHouse() {
    if memory.level == .ample { return }
    waiting.removeAll { !$0.isOpen }
    waitingKeys = Set(waiting.map(\.key))
    for socket in sockets.values where !socket.waiting.isEmpty {
      socket.waiting = socket.waiting.filter(\.value.isOpen)
    }
    let stalled = sockets.values.filter { $0.checkStall() }
    guard memory.isFull else { return }
    let sharedCost = Double(sharedEvents.bytes) / Double(sockets.values.reduce(1) { $0 + $1.sharedBytes })
    let costs = stalled.map { (socket: $0, bytes: $0.ownBytes + Int(Double($0.sharedBytes) * sharedCost)) }
    var excess = costs.reduce(0) { $0 + $1.bytes } - memory.stalledBytesPerLoop
    for (socket, bytes) in costs.sorted(by: { $0.bytes > $1.bytes }) where excess > 0 {
      socket.evict()
      excess -= bytes
    }
  }
}

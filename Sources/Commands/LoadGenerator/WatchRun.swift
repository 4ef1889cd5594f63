import ArgumentParser
import Dispatch
import EtcdWire
import Foundation
import HTTP2
import NIOCore
import NIOPosix
import Primitives

/// Sets up watchers, puts keys that they watch, at a fixed rate or in a closed loop, and measures the events that
/// arrive.
///
/// Each value starts with the instant at which its put was due (in a closed loop: sent), so an event's delay counts
/// from there: it holds the put's own way, through the log of a quorum, as well as the event's.
final class WatchRun {
  struct Plan: Sendable {
    var watchers: Int
    /// How many prefixes the watchers are spread over; each put touches one of them.
    var prefixes: Int
    /// Each prefix has one key, and events carry its previous value.
    var wantsPrevious: Bool = false
    /// If set, so many puts come first, and the watchers start before them.
    var pastPuts: Int?

    /// The key of put `number`: each put touches the next prefix.
    func key(_ number: Int) -> [UInt8] {
      WatchRun.prefix(number % prefixes) + Array("\(wantsPrevious ? 0 : number)".utf8)
    }
  }

  private let options: RunOptions
  private let plan: Plan
  private let group: MultiThreadedEventLoopGroup
  private let connections: [WatchConnection]
  private let putter: PutConnection

  static let patience = 30.0

  init(options: RunOptions, plan: Plan) throws {
    self.options = options
    self.plan = plan
    group = MultiThreadedEventLoopGroup(numberOfThreads: options.threads)
    let loops = Array(group.makeIterator())
    let observations = loops.map { LoopRecorder(eventLoop: $0) }
    let servers = try ClientChannel.all(options)
    connections = (0..<options.connections).map { index in
      WatchConnection(
        observations: observations[index % loops.count],
        server: servers[index % servers.count],
        prefixes: stride(from: index, to: plan.watchers, by: options.connections)
          .map { Self.prefix($0 % plan.prefixes) })
    }
    putter = PutConnection(eventLoop: loops[0], server: servers[0])
  }

  static func prefix(_ number: Int) -> [UInt8] { Array("watched/\(number)/".utf8) }

  /// How many of the watchers see a put of prefix `number`.
  private func audience(of number: Int) -> Int {
    plan.watchers / plan.prefixes + (number < plan.watchers % plan.prefixes ? 1 : 0)
  }

  func execute() throws -> Report {
    defer { try? group.syncShutdownGracefully() }
    try wait(
      EventLoopFuture.andAllSucceed(
        [putter.connect()] + connections.map { $0.connect() }, on: group.next()), "connections")
    if let count = plan.pastPuts {
      _ = try putsInClosedLoop(seconds: Self.patience, limit: count)
    } else {
      try watch(from: 0)
      try puts(seconds: options.warmUp)
    }
    for connection in connections { connection.observations.reset().whenComplete { _ in } }
    let before = ResourceSample(processes: options.watchPid, disk: options.watchDisk)
    let start = monotonicNanoseconds()
    if let count = plan.pastPuts {
      try watch(from: 1)
      try awaitEvents(ofPuts: count, after: 0)
    } else {
      try puts(seconds: options.duration)
    }
    let last = monotonicNanoseconds()
    var measurement = LoadRun.Measurement(
      before: before,
      after: ResourceSample(processes: options.watchPid, disk: options.watchDisk))
    measurement.seconds = Double(last - start) / 1e9
    var seen: Set<ObjectIdentifier> = []
    for connection in connections
    where seen.insert(ObjectIdentifier(connection.observations)).inserted {
      measurement.recorder.add(try connection.observations.observed().wait())
    }
    return Report(command: "watch", options: options, measured: measurement)
  }

  private func watch(from revision: Int64) throws {
    let created = connections.map { $0.watch(from: revision, wantsPrevious: plan.wantsPrevious) }
    try wait(EventLoopFuture.andAllSucceed(created, on: group.next()), "watchers")
  }

  /// Puts for a while, then waits until every event has come.
  private func puts(seconds: Double) throws {
    let received = try eventCount()
    let count =
      if let rate = options.rate {
        putsPaced(Int(seconds * rate), rate: rate)
      } else {
        try putsInClosedLoop(seconds: seconds)
      }
    try awaitEvents(ofPuts: count, after: received)
  }

  private func awaitEvents(ofPuts count: Int, after received: Int) throws {
    let expected = (0..<count).reduce(into: received) { $0 += audience(of: $1 % plan.prefixes) }
    let giveUp = Date() + Self.patience
    while try eventCount() < expected {
      if Date() > giveUp {
        throw GeneratorError(
          "only \(try eventCount() - received) of \(expected - received) events arrived within \(Self.patience) s; "
            + "\(try putter.refusals().wait()) puts were refused")
      }
      usleep(2_000)
    }
  }

  /// Sends `count` puts at the rate asked for, whatever is answered.
  private func putsPaced(_ count: Int, rate: Double) -> Int {
    let start = monotonicNanoseconds()
    for number in 0..<count {
      let due = start + UInt64(Double(number) / rate * 1e9)
      let now = monotonicNanoseconds()
      if due > now { usleep(UInt32((due - now) / 1_000)) }
      putter.put(key: plan.key(number), due: due, valueSize: options.valueSize)
    }
    return count
  }

  /// Sends a put for each that is answered; returns how many were answered.
  private func putsInClosedLoop(seconds: Double, limit: Int = .max) throws -> Int {
    try putter.closedLoop(
      outstanding: options.connections * options.outstanding, limit: limit,
      until: monotonicNanoseconds() + UInt64(seconds * 1e9), valueSize: options.valueSize
    ) { [plan] in plan.key($0) }.wait()
  }

  private func eventCount() throws -> Int {
    try connections.map { $0.eventCount() }.reduce(0) { try $0 + $1.wait() }
  }

  private func wait(_ future: EventLoopFuture<Void>, _ what: String) throws {
    let done = DispatchSemaphore(value: 0)
    future.whenComplete { _ in done.signal() }
    if done.wait(timeout: .now() + Self.patience) == .timedOut {
      throw GeneratorError("not all \(what) arrived within \(Self.patience) s")
    }
    try future.wait()
  }
}

/// A client's connection that only opens, and is told when it is up.
class StreamConnection: HTTP2Delegate, @unchecked Sendable {
  // Confined to the event loop.
  let eventLoop: any EventLoop
  let server: ClientChannel
  var handler: HTTP2Handler?
  private var connected: EventLoopPromise<Void>?

  init(eventLoop: any EventLoop, server: ClientChannel) {
    self.eventLoop = eventLoop
    self.server = server
  }

  func connect() -> EventLoopFuture<Void> {
    eventLoop.flatSubmit {
      let promise = self.eventLoop.makePromise(of: Void.self)
      self.connected = promise
      self.server.open(on: self.eventLoop, delegate: self)
        .whenFailure { promise.fail($0) }
      return promise.futureResult
    }
  }

  func http2Connected(_ handler: HTTP2Handler) {
    self.handler = handler
    connected?.succeed(())
    connected = nil
  }
  func http2(
    _ handler: HTTP2Handler, headers: HeaderBlock, on stream: StreamID, endStream: Bool
  ) {}
  func http2(
    _ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool
  ) {}
  func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID) {}
  func http2(_ handler: HTTP2Handler, reset stream: StreamID, code: HTTP2ErrorCode) {}
  func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {
    self.handler = nil
    connected?.fail(error ?? ChannelError.eof)
    connected = nil
  }
}

/// One stream with many watchers.
final class WatchConnection: StreamConnection, @unchecked Sendable {
  let observations: LoopRecorder
  private let prefixes: [[UInt8]]
  private var created = 0
  private var ready: EventLoopPromise<Void>?
  private var events = 0
  private var partial: [UInt8] = []

  init(observations: LoopRecorder, server: ClientChannel, prefixes: [[UInt8]]) {
    self.observations = observations
    self.prefixes = prefixes
    super.init(eventLoop: observations.eventLoop, server: server)
  }

  /// Creates the watchers; done when the server has confirmed each.
  func watch(from revision: Int64 = 0, wantsPrevious: Bool = false) -> EventLoopFuture<Void> {
    eventLoop.flatSubmit {
      let promise = self.eventLoop.makePromise(of: Void.self)
      guard let handler = self.handler,
        let stream = handler.connection.openStream(
          self.server.head("/etcdserverpb.Watch/Watch"), endStream: false, tag: 0)
      else {
        promise.fail(ChannelError.eof)
        return promise.futureResult
      }
      self.ready = promise
      if self.prefixes.isEmpty { promise.succeed(()) }
      for prefix in self.prefixes { self.create(prefix, from: revision, wantsPrevious: wantsPrevious, on: stream) }
      handler.flush()
      return promise.futureResult
    }
  }

  private func create(_ prefix: [UInt8], from revision: Int64, wantsPrevious: Bool, on stream: StreamID) {
    var end = prefix
    end[end.count - 1] += 1
    var message: [UInt8] = []
    prefix.withUnsafeBytes { key in
      end.withUnsafeBytes { end in
        var request = WatchCreateRequest()
        request.key = key
        (request.rangeEnd, request.startRevision, request.wantsPrevious) = (end, revision, wantsPrevious)
        WatchRequest(.create(request)).append(to: &message)
      }
    }
    GRPCMessage.framed(message).withUnsafeBytes {
      _ = handler?.connection.sendData(stream, $0, endStream: false)
    }
  }

  func eventCount() -> EventLoopFuture<Int> { eventLoop.submit { self.events } }

  override func http2(
    _ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool
  ) {
    if partial.isEmpty {
      let rest = take(data)
      if rest < data.count { partial.append(contentsOf: data[rest...]) }
    } else {
      partial.append(contentsOf: data)
      let taken = partial.withUnsafeBytes { take($0) }
      partial.removeFirst(taken)
    }
  }

  /// Takes the whole messages at the start of `bytes`; returns how many bytes they were.
  private func take(_ bytes: UnsafeRawBufferPointer) -> Int {
    var offset = 0
    var arrivals = Arrivals(now: monotonicNanoseconds())
    while bytes.count - offset >= GRPCMessage.prefixSize {
      let length = bytes.loadUnaligned(fromByteOffset: offset + 1, as: UInt32.self).bigEndian
      let end = offset + GRPCMessage.prefixSize + Int(length)
      guard end <= bytes.count else { break }
      let message = UnsafeRawBufferPointer(rebasing: bytes[(offset + GRPCMessage.prefixSize)..<end])
      do throws(WireError) {
        try received(message, &arrivals)
      } catch {
        observations.recorder.record(error: "an answer that is not a WatchResponse")
      }
      offset = end
    }
    arrivals.note(due: nil, in: &observations.recorder)
    return offset
  }

  /// Events that arrived together and were due together: one entry for all of them.
  private struct Arrivals {
    let now: UInt64
    var due: UInt64 = 0
    var count: UInt64 = 0

    mutating func note(due next: UInt64?, in recorder: inout Recorder) {
      if let next, next == due {
        count += 1
        return
      }
      if count > 0 { recorder.record(nanoseconds: now - min(due, now), count: count) }
      due = next ?? 0
      count = next == nil ? 0 : 1
    }
  }

  /// Reads of a response what is measured and no more: this runs ten thousand times a put, on the machine that is
  /// measured.
  private func received(_ message: UnsafeRawBufferPointer, _ arrivals: inout Arrivals) throws(WireError) {
    var response = FieldReader(message)
    while try response.next() {
      switch response.tag {
      case 0x18:
        if try response.bool() { created += 1 }
        if created == prefixes.count { ready?.succeed(()) }
      case 0x20:
        if try response.bool() { observations.recorder.record(error: "a watch was cancelled") }
      case 0x5A:
        events += 1
        var event = FieldReader(try response.bytes())
        while try event.next() {
          guard event.tag == 0x12 else {
            try event.skip()
            continue
          }
          var record = FieldReader(try event.bytes())
          while try record.next() {
            guard record.tag == 0x2A else {
              try record.skip()
              continue
            }
            let value = try record.bytes()
            if value.count >= 8 {
              arrivals.note(due: value.loadUnaligned(as: UInt64.self), in: &observations.recorder)
            }
          }
        }
      default: try response.skip()
      }
    }
  }
}

/// Puts keys, and doesn't wait for answers, or waits for each before the next.
final class PutConnection: StreamConnection, @unchecked Sendable {
  /// Puts of which each answer sends the next.
  private struct ClosedLoop {
    var end: UInt64
    var limit: Int
    var valueSize: Int
    var key: (Int) -> [UInt8]
    var sent = 0
    var answered = 0
    var done: EventLoopPromise<Int>
  }

  private var loop: ClosedLoop?
  private var refused = 0
  private lazy var putHead: HeaderTemplate = server.head("/etcdserverpb.KV/Put")

  /// Sends one put, which is not waited for.
  func put(key: [UInt8], due: UInt64, valueSize: Int) {
    eventLoop.execute {
      self.send(key: key, due: due, valueSize: valueSize)
      self.handler?.flush()
    }
  }

  /// Puts that were answered with an error.
  func refusals() -> EventLoopFuture<Int> { eventLoop.submit { self.refused } }

  /// Keeps `outstanding` puts under way until the instant `end`; answers how many there were in all, when the last is
  /// answered.
  func closedLoop(
    outstanding: Int, limit: Int, until end: UInt64, valueSize: Int, key: @escaping @Sendable (Int) -> [UInt8]
  ) -> EventLoopFuture<Int> {
    eventLoop.flatSubmit {
      let done = self.eventLoop.makePromise(of: Int.self)
      guard let handler = self.handler else {
        done.fail(ChannelError.eof)
        return done.futureResult
      }
      self.loop = ClosedLoop(end: end, limit: limit, valueSize: valueSize, key: key, done: done)
      for _ in 0..<min(outstanding, limit) { self.sendNext() }
      handler.flush()
      return done.futureResult
    }
  }

  private func sendNext() {
    guard let loop else { return }
    if send(key: loop.key(loop.sent), due: monotonicNanoseconds(), valueSize: loop.valueSize) {
      self.loop?.sent += 1
    }
  }

  /// The answer's end: in a closed loop, the time for the next put. What it sends leaves at the end of the read.
  override func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID) {
    if trailers.string(.grpcStatus) != "0" { refused += 1 }
    guard loop != nil else { return }
    loop?.answered += 1
    guard let loop else { return }
    if monotonicNanoseconds() < loop.end, loop.sent < loop.limit {
      sendNext()
    } else if loop.answered == loop.sent {
      self.loop = nil
      loop.done.succeed(loop.sent)
    }
  }

  override func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {
    super.http2Closed(handler, error: error)
    loop?.done.fail(error ?? ChannelError.eof)
    loop = nil
  }

  @discardableResult
  private func send(key: [UInt8], due: UInt64, valueSize: Int) -> Bool {
    guard let handler,
      let stream = handler.connection.openStream(putHead, endStream: false, tag: 0)
    else { return false }
    var value = [UInt8](repeating: 0x2A, count: max(valueSize, 8))
    value.withUnsafeMutableBytes { $0.storeBytes(of: due, as: UInt64.self) }
    var message: [UInt8] = []
    key.withUnsafeBytes { key in
      value.withUnsafeBytes { value in
        var put = PutRequest()
        put.key = key
        put.value = value
        put.append(to: &message)
      }
    }
    GRPCMessage.framed(message).withUnsafeBytes {
      _ = handler.connection.sendData(stream, $0, endStream: true)
    }
    return true
  }
}

struct Watch: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Watches prefixes and puts keys under them; counts the events.")
  @OptionGroup var options: RunOptions

  @Option(name: .long, help: "Watchers, spread over the connections.")
  var watchers = 1_000

  @Option(name: .long, help: "Prefixes, over which the watchers are spread.")
  var prefixes = 1

  @Flag(name: .long, help: "Overwrite one key of each prefix, and watch with prev_kv.")
  var prevKv: Bool = false

  @Option(name: .long, help: "Put this many keys first, then watch from revision 1. Needs a new store.")
  var past: Int?

  func validate() throws {
    if let past, past < 1 { throw ValidationError("--past must be positive") }
    if watchers < 1 || prefixes < 1 || prefixes > watchers {
      throw ValidationError("--watchers and --prefixes must be positive, with a watcher for every prefix")
    }
  }

  func run() throws {
    let run = try WatchRun(
      options: options, plan: .init(watchers: watchers, prefixes: prefixes, wantsPrevious: prevKv, pastPuts: past))
    try run.execute().publish(to: options.json)
  }
}

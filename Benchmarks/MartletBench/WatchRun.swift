import ArgumentParser
import Dispatch
import EtcdWire
import Foundation
import HTTP2
import NIOCore
import NIOPosix
import Primitives

@testable import LoadGenerator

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
    /// The connections that take turns with the puts at a fixed rate.
    var writers: Int = 1

    /// The key of put `number`: each put touches the next prefix.
    func key(_ number: Int) -> [UInt8] {
      WatchRun.prefix(number % prefixes) + Array("\(wantsPrevious ? 0 : number)".utf8)
    }
  }

  private let options: RunOptions
  private let plan: Plan
  private let group: MultiThreadedEventLoopGroup
  private let connections: [WatchConnection]
  private let putters: [PutConnection]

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
    let values = ValueSource(kind: options.values, size: max(options.valueSize, 8), seed: options.seed)
    putters = (0..<plan.writers).map {
      PutConnection(eventLoop: loops[0], server: servers[$0 % servers.count], values: values)
    }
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
        putters.map { $0.connect() } + connections.map { $0.connect() }, on: group.next()), "connections")
    if let count = plan.pastPuts {
      _ = try putsInClosedLoop(seconds: Self.patience, limit: count)
    } else {
      try watch(from: 0)
      try puts(seconds: options.warmUp)
    }
    for connection in connections.prefix(options.threads) { try connection.observations.reset().wait() }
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
        let refusals: Int = try putters.reduce(0) { try $0 + $1.refusals().wait() }
        throw GeneratorError(
          "only \(try eventCount() - received) of \(expected - received) events arrived within \(Self.patience) s; "
            + "\(refusals) puts were refused")
      }
      usleep(2_000)
    }
  }

  /// Sends `count` puts at the rate asked for, whatever is answered.
  private func putsPaced(_ count: Int, rate: Double) -> Int {
    var pacer = Pacer(rate: rate, origin: monotonicNanoseconds(), seed: options.poisson ? options.seed : nil)
    for number in 0..<count {
      let due: UInt64 = pacer.take(now: .max) ?? 0
      let now = monotonicNanoseconds()
      if due > now { usleep(UInt32((due - now) / 1_000)) }
      putters[number % putters.count].put(key: plan.key(number), due: due)
    }
    return count
  }

  /// Sends a put for each that is answered; returns how many were answered.
  private func putsInClosedLoop(seconds: Double, limit: Int = .max) throws -> Int {
    try putters[0].closedLoop(
      outstanding: options.connections * options.outstanding, limit: limit,
      until: monotonicNanoseconds() + UInt64(seconds * 1e9)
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

/// Puts keys, and doesn't wait for answers, or waits for each before the next.
final class PutConnection: StreamConnection, @unchecked Sendable {
  /// Puts of which each answer sends the next.
  private struct ClosedLoop {
    var end: UInt64
    var limit: Int
    var key: (Int) -> [UInt8]
    var sent = 0
    var answered = 0
    var done: EventLoopPromise<Int>
  }

  private var loop: ClosedLoop?
  private var refused = 0
  private lazy var putHead: HeaderTemplate = server.head("/etcdserverpb.KV/Put")
  private let values: [[UInt8]]

  init(eventLoop: any EventLoop, server: ClientChannel, values: ValueSource) {
    self.values = values.values
    super.init(eventLoop: eventLoop, server: server)
  }

  /// Sends one put, which is not waited for.
  func put(key: [UInt8], due: UInt64) {
    eventLoop.execute {
      self.send(key: key, due: due)
      self.handler?.flush()
    }
  }

  /// Puts that were answered with an error.
  func refusals() -> EventLoopFuture<Int> { eventLoop.submit { self.refused } }

  /// Keeps `outstanding` puts under way until the instant `end`; answers how many there were in all, when the last is
  /// answered.
  func closedLoop(
    outstanding: Int, limit: Int, until end: UInt64, key: @escaping @Sendable (Int) -> [UInt8]
  ) -> EventLoopFuture<Int> {
    eventLoop.flatSubmit {
      let done = self.eventLoop.makePromise(of: Int.self)
      guard let handler = self.handler else {
        done.fail(ChannelError.eof)
        return done.futureResult
      }
      self.loop = ClosedLoop(end: end, limit: limit, key: key, done: done)
      for _ in 0..<min(outstanding, limit) { self.sendNext() }
      handler.flush()
      return done.futureResult
    }
  }

  private func sendNext() {
    guard let loop else { return }
    if send(key: loop.key(loop.sent), due: monotonicNanoseconds()) {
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
  private func send(key: [UInt8], due: UInt64) -> Bool {
    guard let handler,
      let stream = handler.connection.openStream(putHead, endStream: false, tag: 0)
    else { return false }
    var random = RandomSource(seed: due)
    var value: [UInt8] = values[Int(random.below(UInt64(values.count)))]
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

  @Option(name: .long, help: "With --rate: further connections, which take turns with the puts.")
  var writers: Int = 1

  func validate() throws {
    if writers < 1 { throw ValidationError("--writers must be positive") }
    if let past, past < 1 { throw ValidationError("--past must be positive") }
    if watchers < 1 || prefixes < 1 || prefixes > watchers {
      throw ValidationError("--watchers and --prefixes must be positive, with a watcher for every prefix")
    }
  }

  func run() throws {
    let run = try WatchRun(
      options: options,
      plan: .init(watchers: watchers, prefixes: prefixes, wantsPrevious: prevKv, pastPuts: past, writers: writers))
    try run.execute().publish(to: options.json)
  }
}

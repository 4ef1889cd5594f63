import Dispatch
import Foundation
import Histogram
import NIOCore
import NIOPosix

/// A run: connections, phases (fill the store, warm up, measure) and the report.
final class LoadRun {
  private let options: RunOptions
  private let command: String
  private let group: MultiThreadedEventLoopGroup
  /// One an event loop.
  private let observations: [LoopRecorder]
  private let connections: [LoadConnection]
  private let servers: [ClientChannel]
  /// The API servers' watch caches of the Kubernetes load, and how many events each must have got by now.
  private var watchers: [WatchConnection] = []
  private var watchedWrites: Int = 0
  private let templates: RequestTemplates
  private let keyCount: UInt64
  /// Then there is no warm-up: every put that the file doesn't name would be in question later.
  private let isRecorded: Bool
  /// Gets the progress in place of standard error, and returns whether the phase shall go on.
  var observer: ((LoadProgress) -> Bool)?

  static let connectTime = 10.0
  /// How much later than now a phase starts, so that all connections know of it by then.
  static let startDelay: UInt64 = 20_000_000

  /// - Parameters:
  ///   - keys: nil for those of `options`.
  ///   - servers: nil for those of `options`.
  init(
    command: String, options: RunOptions, serializable: Bool = false, record: String? = nil,
    leaseSeconds: Int64 = 3_600, keys: KeySpace? = nil, servers: [ClientChannel]? = nil
  ) throws {
    self.command = command
    self.options = options
    let keys = keys ?? KeySpace(keySize: options.keySize)
    let values = ValueSource(kind: options.values, size: options.valueSize, seed: options.seed)
    templates = RequestTemplates(
      keys: keys, values: values, serializable: serializable, leaseSeconds: leaseSeconds)
    keyCount = options.keyCount
    isRecorded = record != nil
    group = MultiThreadedEventLoopGroup(numberOfThreads: options.threads)

    let loops = Array(group.makeIterator())
    let header = AcknowledgementHeader(
      keySize: options.keySize, valueSize: options.valueSize, values: options.values,
      seed: options.seed)
    var logs: [AcknowledgementLog?] = loops.map { _ in nil }
    if let record {
      for index in loops.indices {
        let path = loops.count == 1 ? record : "\(record).\(index)"
        logs[index] = try AcknowledgementLog(path: path, header: header)
      }
    }
    let observations = loops.map { LoopRecorder(eventLoop: $0) }
    self.observations = observations
    let servers = try servers ?? ClientChannel.all(options)
    self.servers = servers
    connections = (0..<options.connections).map { index in
      LoadConnection(
        observations: observations[index % loops.count],
        server: servers[index % servers.count],
        outstanding: options.outstanding, log: logs[index % loops.count])
    }
  }

  /// Connects, runs `mode` and reports.
  ///
  /// - Parameter fill: what is done first, once for each key; nil for nothing.
  func execute(_ mode: Workload.Mode, fill: Workload.Mode?) throws -> Report {
    try awaitConnections(connections.map { $0.connect() })
    defer { shutDown() }
    if let fill {
      progress("filling the store with \(keyCount) requests")
      let filled = run(fill, seconds: nil, limit: keyCount, rate: nil, name: "fill")
      if filled.recorder.failed > 0 {
        throw GeneratorError("the store could not be filled: \(filled.recorder.errors)")
      }
    }
    if case .kubernetes(let plan) = mode {
      watchers = servers.map {
        WatchConnection(observations: LoopRecorder(eventLoop: group.next()), server: $0, prefixes: plan.watched)
      }
      try awaitConnections(watchers.map { $0.connect() })
      try awaitConnections(watchers.map { $0.watch(wantsPrevious: true) })
    }
    var isVerification = false
    if case .verify = mode { isVerification = true }
    if options.warmUp > 0 && !isVerification && !isRecorded {
      _ = run(
        mode, seconds: options.warmUp, limit: .max, rate: options.rate, name: "warm-up",
        base: templates.keys.capacity / 2)
    }
    let seconds: Double? = options.total == nil && !isVerification ? options.duration : nil
    let measured = run(
      mode, seconds: seconds, limit: options.total ?? .max, rate: options.rate, name: command)
    return Report(command: command, options: options, measured: measured)
  }

  private func awaitConnections(_ futures: [EventLoopFuture<Void>]) throws {
    let connected = EventLoopFuture.andAllSucceed(futures, on: group.next())
    let done = DispatchSemaphore(value: 0)
    connected.whenComplete { _ in done.signal() }
    if done.wait(timeout: .now() + Self.connectTime) == .timedOut {
      let names = Set(options.endpoints.map(\.authority)).sorted()
      throw GeneratorError("timed out connecting to one or more of \(names.joined(separator: ", "))")
    }
    try connected.wait()
  }

  /// Waits until the watchers have reported a phase's writes, whose cost includes their events.
  private func awaitEvents(of recorder: inout Recorder) {
    watchedWrites += recorder.watchedWrites
    let deadline: UInt64 = monotonicNanoseconds() + LoadConnection.drainTime
    while watchers.contains(where: { (try? $0.eventCount().wait()) ?? 0 < watchedWrites }) {
      guard monotonicNanoseconds() < deadline else { return recorder.record(error: "watch events are missing") }
      usleep(2_000)
    }
  }

  private func shutDown() {
    for connection in connections { connection.finish() }
    try? group.syncShutdownGracefully()
  }

  /// What a phase observed, and what it cost.
  struct Measurement {
    var recorder = Recorder()
    var unsent: UInt64 = 0
    /// Seconds from the first request to the last answer.
    var seconds = 0.0
    var before: ResourceSample
    var after: ResourceSample
  }

  private func run(
    _ mode: Workload.Mode, seconds: Double?, limit: UInt64, rate: Double?, name: String,
    base: UInt64 = 0
  ) -> Measurement {
    for part in observations { try? part.reset().wait() }
    let before = ResourceSample(processes: options.watchPid, disk: options.watchDisk)
    let start = monotonicNanoseconds() + Self.startDelay
    let end = seconds.map { start + UInt64($0 * 1e9) } ?? .max
    let count = connections.count
    let futures = connections.enumerated().map { index, connection in
      let workload = Workload.Plan(
        mode: mode.share(of: index, connections: count), templates: templates, keyCount: keyCount,
        connection: index, connections: count, seed: options.seed, base: base)
      // Requests of different connections are due at different instants.
      let interval = rate.map { 1e9 / $0 } ?? 0
      let origin = options.poisson ? start : start + UInt64(interval * Double(index))
      let seed: UInt64? = options.poisson ? options.seed << 32 + UInt64(index) : nil
      let share = limit == .max ? .max : Self.share(of: limit, index: index, count: count)
      return connection.run { promise in
        let workload = Workload(workload)
        return LoadConnection.Phase(
          workload: workload,
          pacer: Pacer(rate: rate.map { $0 / Double(count) }, origin: origin, seed: seed), end: end,
          limit: min(share, workload.naturalEnd ?? .max), done: promise)
      }
    }
    wait(for: EventLoopFuture.andAllComplete(futures, on: group.next()), end: end, name: name)

    let outcomes = connections.compactMap { try? $0.outcome().wait() }
    var recorder = Recorder()
    for part in observations.compactMap({ try? $0.observed().wait() }) { recorder.add(part) }
    awaitEvents(of: &recorder)
    var measurement = Measurement(
      recorder: recorder, before: before, after: ResourceSample(processes: options.watchPid, disk: options.watchDisk))
    for outcome in outcomes { measurement.unsent += outcome.unsent }
    let last = outcomes.map(\.lastAnswer).max() ?? 0
    measurement.seconds = last > start ? Double(last - start) / 1e9 : 0
    return measurement
  }

  /// Divides `total` over `count` connections without a rest.
  private static func share(of total: UInt64, index: Int, count: Int) -> UInt64 {
    total / UInt64(count) + (UInt64(index) < total % UInt64(count) ? 1 : 0)
  }

  /// Waits for a phase, reporting its progress; gives up on answers that don't come.
  private func wait(for done: EventLoopFuture<Void>, end: UInt64, name: String) {
    let semaphore = DispatchSemaphore(value: 0)
    done.whenComplete { _ in semaphore.signal() }
    let start = monotonicNanoseconds()
    var reported = start
    let giveUp = end == .max ? UInt64.max : end + LoadConnection.drainTime
    var completed: UInt64 = 0
    while semaphore.wait(timeout: .now() + (observer == nil ? 1 : 0.25)) == .timedOut {
      let now = monotonicNanoseconds()
      var goesOn = now <= giveUp
      if goesOn, !options.quiet {
        var recent = Recorder.emptyHistogram
        for part in observations.compactMap({ try? $0.takeRecent().wait() }) { recent.add(part) }
        completed += recent.totalCount
        let progress = LoadProgress(
          seconds: Double(now - start) / 1e9, completed: completed,
          rate: Double(recent.totalCount) / (Double(now - reported) / 1e9),
          p50: Double(recent.valueAtPercentile(50)) / 1e6, p99: Double(recent.valueAtPercentile(99)) / 1e6)
        reported = now
        goesOn = observer?(progress) ?? true
        if observer == nil { self.progress("\(name) \(progress)") }
      }
      guard goesOn else {
        for connection in connections { connection.abandon() }
        semaphore.wait()
        return
      }
    }
  }

  private func progress(_ line: String) {
    if options.quiet || observer != nil { return }
    FileHandle.standardError.write(Data((line + "\n").utf8))
  }
}

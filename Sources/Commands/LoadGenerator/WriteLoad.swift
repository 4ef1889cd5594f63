import ArgumentParser
import NIOSSL

/// The load of `martlet bench`, and its flags: puts of distinct keys.
package struct WriteLoad: ParsableArguments, Sendable {
  @Option(help: "Puts to send (default: 200000).")
  var total: UInt64?

  @Option(help: "Seconds to run, instead of --total.")
  var duration: Double?

  @Option(help: "Connections, spread over the endpoints.")
  var connections: Int = 64

  @Option(help: "Puts in flight on each connection.")
  var outstanding: Int = 16

  @Option(help: "Value size in bytes.")
  var valueSize: Int = 256

  @Option(help: "Puts a second, with latency counted from when each was due (default: as many as the store takes).")
  var rate: Double?

  /// A number of puts, not a time: a fast store keeps all that it is sent in memory until the next compaction.
  private static let defaultTotal: UInt64 = 200_000
  /// Seconds without a successful put after which a run is given up, at rates of one a second and more.
  private static let stallSeconds: Double = 15

  package init() {}

  package func validate() throws {
    guard total == nil || duration == nil else { throw ValidationError("give --total or --duration, not both") }
    guard total != 0 else { throw ValidationError("--total must be above 0") }
    try options().validate()
  }

  private func options() throws -> RunOptions {
    var options = try RunOptions.parse([])
    options.total = duration == nil ? total ?? Self.defaultTotal : nil
    options.duration = duration ?? options.duration
    (options.connections, options.outstanding) = (connections, outstanding)
    (options.valueSize, options.rate, options.warmUp) = (valueSize, rate, 0)
    return options
  }

  /// The load in one line.
  package var summary: String {
    let amount = duration.map { "Puts for \($0) s" } ?? "\(total ?? Self.defaultTotal) puts"
    return "\(amount), values of \(valueSize) bytes, \(connections) connections with \(outstanding) in flight on each"
  }

  /// How much of the run is done, from 0 to 1.
  package func fraction(_ progress: LoadProgress) -> Double {
    min(1, duration.map { progress.seconds / $0 } ?? Double(progress.completed) / Double(total ?? Self.defaultTotal))
  }

  /// One member of the store that is loaded.
  package struct Server: Sendable {
    var endpoint: Endpoint
    var tls: NIOSSLContext?

    package init(host: String, port: Int, tls: NIOSSLContext?) {
      endpoint = Endpoint(host: host, port: port)
      self.tls = tls
    }
  }

  /// Runs the load, and blocks until its last answer.
  ///
  /// - Parameters:
  ///   - token: of a login, where the store has users.
  ///   - keyPrefix: what all keys begin with.
  ///   - observer: gets the progress four times a second, and returns whether to go on.
  package func run(
    on servers: [Server], token: String?, keyPrefix: String, observer: @escaping (LoadProgress) -> Bool
  ) throws -> Report {
    var options = try options()
    options.endpoints = servers.map(\.endpoint)
    options.keySize = keyPrefix.utf8.count + KeySpace.maximumDigits
    let run = try LoadRun(
      command: "put", options: options, keys: KeySpace(keySize: options.keySize, filler: keyPrefix),
      servers: servers.map { ClientChannel(endpoint: $0.endpoint, security: $0.tls, token: token) })
    let stallSeconds = Self.stallSeconds / min(rate ?? 1, 1)
    var lastSuccess: (seconds: Double, completed: UInt64) = (0, 0)
    var hasStalled = false
    run.observer = { progress in
      if progress.completed > lastSuccess.completed { lastSuccess = (progress.seconds, progress.completed) }
      hasStalled = progress.seconds - lastSuccess.seconds > stallSeconds
      return !hasStalled && observer(progress)
    }
    var report = try run.execute(.put(random: false), fill: nil)
    if hasStalled { report.errors["given up: no put succeeded for \(Int(stallSeconds)) s"] = 1 }
    return report
  }
}

import ClusterPlan
import Diagnostics
import Linux
import Logging
import Machines
import Primitives
import RequestHandlers

/// Keeps an API server from starting without the cluster's admission rules.
///
/// A machine with the flag publishes its files in the store. A machine without it, such as a joined or restored one,
/// uses a copy of them. A machine publishes when it starts and when its files change, so two machines don't fight.
final class AdmissionFiles: Part {
  private enum Limits {
    static let interval: Duration = .seconds(10)
    /// The supervisor can't restart a part while it waits for the store.
    static let store: Duration = .seconds(2)
  }

  private static let flag: String = "--admission-control-config-file"
  private static let setting: String = "--extra-config apiserver.admission-control-config-file"

  private let shape: ClusterShape
  private let processes: ProcessTable
  private let records: AdmissionRecords?
  /// The flag's value. An empty one removes the cluster's files.
  private let own: String?
  /// What the machine's API servers have read at their start, if the machine has a file of its own.
  private var configuration: AdmissionConfiguration?
  /// The record as this machine has last published or installed it.
  private var current: AdmissionRecords.Record?
  /// Since when the cluster has had other documents than this machine's API servers.
  private var outdatedSince: ContinuousClock.Instant?
  private var nextRound: ContinuousClock.Instant = .now
  private var failure: String?

  init(shape: ClusterShape, processes: ProcessTable) {
    self.shape = shape
    self.processes = processes
    own = shape.options.value(of: Self.flag, for: "apiserver")
    records = AdmissionRecords(
      directory: shape.directory, endpoints: shape.isWorker ? [] : shape.endpoints.commaSeparated, timeout: Limits.store
    )
  }

  private var root: String { shape.directory + "/.martlet-admission" }

  /// More arguments for the API servers, once this part has started.
  var arguments: [String] {
    guard own == nil, let copy: AdmissionCopy = current?.copy else { return [] }
    return [Self.flag, copy.path, "--admission-file-root", root]
  }

  func start() async throws {
    guard let records, own == nil else { return }
    var cause: (any Error)?
    func read() async -> Bool {
      do { current = try await records.read() } catch { cause = error }
      return current != nil || cause is DecodingError
    }
    if await !read() { try await processes.wait("the admission rules", "", cause: { cause.map { "\($0)" } }, read) }
    guard let current, current.isTooLarge != true else {
      throw StartFailure(
        "the cluster has admission files, but the store's copy is \(current == nil ? "damaged" : "too large"): put them "
          + "on this machine, and add \(Self.setting)=FILE. With an empty value, the cluster runs without them")
    }
    guard let copy: AdmissionCopy = current.copy else {
      try? Disk.removeTree(root)
      return
    }
    do { try copy.install(below: root) } catch {
      throw StartFailure("cannot write the cluster's admission files to \(root)", cause: error)
    }
    say("using the cluster's copy of the admission file {path}", metadata: ["path": "\(copy.path)"])
  }

  /// The API servers have accepted the files by now, so other machines' can start with them too.
  func finishStart() async throws { if own != nil { try await follow(turn: .zero) } }

  /// Call it regularly while all parts run.
  ///
  /// - Parameter turn: how long this machine waits before it restarts, so that the store keeps its quorum.
  func follow(turn: Duration) async throws(Reconfigured) {
    guard let records, .now >= nextRound else { return }
    nextRound = .now + Limits.interval
    do {
      if let own {
        try await publish(own, in: records)
      } else if shape.options.foreignStore != nil || !shape.serverFile.servers.isEmpty {
        try take(try await records.read())
      }
      failure = nil
    } catch {
      // The store's own trouble is reported elsewhere.
      if failure != "\(error)", !AdmissionRecords.isUnavailable(error) {
        say("warning: cannot share the cluster's admission files: {error}", metadata: ["error": "\(error)"])
      }
      failure = "\(error)"
    }
    guard let outdatedSince, .now - outdatedSince >= turn else { return }
    say("restarting with the cluster's new admission file; pods keep running")
    throw Reconfigured()
  }

  private func publish(_ file: String, in records: AdmissionRecords) async throws {
    var copy: AdmissionCopy?
    if !file.isEmpty {
      let path: String = NodeFiles.absolute(file)
      let configuration: AdmissionConfiguration = try configuration ?? AdmissionConfiguration(file: path, alwaysOn: nil)
      self.configuration = configuration
      copy = try AdmissionCopy(of: configuration, at: path)
      if copy != current?.copy { try copy?.check(against: configuration) }
    }
    let record: AdmissionRecords.Record = AdmissionRecords.Record(copy)
    guard record != current else { return }
    try await records.write(record)
    current = record
    guard record.isTooLarge == true else { return }
    say("warning: the admission files are too large to share, so each control-plane machine needs them to start")
  }

  private func take(_ record: AdmissionRecords.Record) throws {
    guard record.isTooLarge != true else { throw StartFailure("they are too large; this machine keeps its copy") }
    guard record.copy?.path == current?.copy?.path, record.copy?.documents == current?.copy?.documents else {
      outdatedSince = outdatedSince ?? .now
      return
    }
    outdatedSince = nil
    if record != current { try record.copy?.install(below: root) }
    current = record
  }

  func waitUntilReady() async throws {}
  var checks: [MachineCheck] { [] }
  func stop() {}
}

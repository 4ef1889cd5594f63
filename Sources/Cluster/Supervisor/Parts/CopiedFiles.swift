import ClusterPlan
import Diagnostics
import Linux
import Logging
import Machines
import Primitives
import RequestHandlers

private enum CopyLimits {
  static let interval: Duration = .seconds(10)
  /// The supervisor can't restart a part while it waits for the store.
  static let store: Duration = .seconds(2)
}

/// Keeps an API server from starting without the cluster's admission rules, or without its audit log.
///
/// A machine with the flag publishes its files in the store. A machine without it, such as a joined or restored one,
/// uses a copy of them. A machine publishes when it starts and when its files change, so two machines don't fight.
final class CopiedFiles<Copy: CopiedSetting>: Part {
  private typealias Record = CopyRecords<Copy>.Record
  /// Reads and checks the machine's own files, given the flag's value and the copy that was published last. Returns nil
  /// to be called again later.
  typealias Reader = (_ value: String, _ published: Copy?) throws -> Copy?

  private let shape: ClusterShape
  private let processes: ProcessTable
  private let records: CopyRecords<Copy>?
  private let readOwn: Reader
  /// The flag's value. An empty one removes the cluster's files.
  private let own: String?
  /// The record as this machine has last published or installed it.
  private var current: Record?
  /// Since when the cluster has had files that this machine's API servers can't take while they run.
  private var outdatedSince: ContinuousClock.Instant?
  private var nextRound: ContinuousClock.Instant = .now
  private var failure: String?

  init(shape: ClusterShape, processes: ProcessTable, readOwn: @escaping Reader) {
    self.shape = shape
    self.processes = processes
    self.readOwn = readOwn
    own = shape.options.value(of: Copy.flag, for: "apiserver")
    records = CopyRecords<Copy>(
      directory: shape.directory, endpoints: shape.isWorker ? [] : shape.endpoints.commaSeparated,
      isOwnStore: shape.options.foreignStore == nil, apiServer: shape.options.extra["apiserver"] ?? [],
      timeout: CopyLimits.store)
  }

  private var root: String { "\(shape.directory)/.martlet-\(Copy.name)" }
  private var subject: Logger.Metadata { ["files": "\(Copy.name) files"] }

  /// More arguments for the API server with this process name, once this part has started.
  func arguments(of process: String) -> [String] {
    guard own == nil, let copy: Copy = current?.copy else { return [] }
    return copy.arguments(below: root, log: "\(shape.directory)/logs/\(process)")
  }

  func start() async throws {
    guard let records, own == nil else { return }
    var cause: (any Error)?
    func read() async -> Bool {
      do { current = try await records.read() } catch { cause = error }
      return current != nil || cause is DecodingError
    }
    if await !read() {
      try await processes.wait("the \(Copy.name) files", "", cause: { cause.map { "\($0)" } }, read)
    }
    guard let current, current.isTooLarge != true else {
      throw StartFailure(
        "the cluster has \(Copy.name) files, but the store's copy is \(current == nil ? "damaged" : "too large"): put "
          + "them on this machine, and add --extra-config apiserver.\(Copy.flag.dropFirst(2))=FILE. With an empty "
          + "value, the cluster runs without them")
    }
    guard let copy: Copy = current.copy else {
      try? Disk.removeTree(root)
      return
    }
    do { try copy.install(below: root) } catch {
      throw StartFailure("cannot write the cluster's \(Copy.name) files to \(root)", cause: error)
    }
    say("using the cluster's copy of the {files}", metadata: subject)
  }

  /// The API servers have accepted the files by now, so other machines' can start with them too.
  func finishStart() async throws { if own != nil { try await follow(turn: .zero) } }

  /// Call it regularly while all parts run.
  ///
  /// - Parameter turn: how long this machine waits before it restarts, so that the store keeps its quorum.
  func follow(turn: Duration) async throws(Reconfigured) {
    guard let records, .now >= nextRound else { return }
    nextRound = .now + CopyLimits.interval
    do {
      if let own {
        try await publish(own, in: records)
      } else if shape.options.foreignStore != nil || !shape.serverFile.servers.isEmpty {
        try take(try await records.read())
      }
      failure = nil
    } catch {
      // The store's own trouble is reported elsewhere.
      if failure != "\(error)", !CopyRecords<Copy>.isUnavailable(error) {
        say(
          "warning: cannot share the cluster's {files}: {error}",
          metadata: ["files": "\(Copy.name) files", "error": "\(error)"])
      }
      failure = "\(error)"
    }
    guard let outdatedSince, .now - outdatedSince >= turn else { return }
    say("restarting with the cluster's new {files}; pods keep running", metadata: subject)
    throw Reconfigured()
  }

  private func publish(_ value: String, in records: CopyRecords<Copy>) async throws {
    let copy: Copy? = value.isEmpty ? nil : try readOwn(value, current?.copy)
    guard value.isEmpty || copy != nil else { return }
    let record: Record = Record(copy)
    guard record != current else { return }
    try await records.write(record)
    current = record
    guard record.isTooLarge == true else { return }
    say("warning: the {files} are too large to share, so each control-plane machine needs its own", metadata: subject)
  }

  private func take(_ record: Record) throws {
    guard record.isTooLarge != true else { throw StartFailure("they are too large; this machine keeps its copy") }
    guard record.copy == current?.copy || current?.copy.flatMap({ record.copy?.canReplace($0) }) == true else {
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

extension CopiedFiles where Copy == AdmissionCopy {
  static func admission(shape: ClusterShape, processes: ProcessTable) -> CopiedFiles {
    // The API servers read the admission file only at their start, so a later edit must not be published.
    var running: AdmissionConfiguration?
    return CopiedFiles(shape: shape, processes: processes) { file, published in
      let path: String = NodeFiles.absolute(file)
      let configuration: AdmissionConfiguration = try running ?? AdmissionConfiguration(file: path, alwaysOn: nil)
      running = configuration
      let copy: AdmissionCopy = try AdmissionCopy(of: configuration, at: path)
      if copy != published { try copy.check(against: configuration) }
      return copy
    }
  }
}

extension CopiedFiles where Copy == AuditCopy {
  static func audit(shape: ClusterShape, processes: ProcessTable) -> CopiedFiles {
    CopiedFiles(shape: shape, processes: processes) { _, _ in
      try AuditCopy(arguments: shape.options.extra["apiserver"] ?? [])
    }
  }
}

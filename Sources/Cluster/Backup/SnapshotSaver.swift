import ClusterPlan
import Diagnostics
import EtcdMessages
import EtcdProto
import EtcdStorage
import EtcdTransport
import Foundation
import KubeAPI
import KubeClient
import Linux
import Machines
import Primitives
import SnapshotStorage
import StoreMember

/// Takes a snapshot of a running cluster. The file appears only when it is whole, durable and read back.
public struct SnapshotSaver: Sendable {
  public let dataDirectory: String
  /// Members of the store, in the order in which they are asked.
  public let endpoints: [String]
  public let machine: String
  private let isOwnStore: Bool

  /// - Parameter isOwnStore: whether the endpoints come from the data directory, and so hold only while it is in use.
  public init(dataDirectory: String, endpoints: [String], machine: String, isOwnStore: Bool = false) {
    self.isOwnStore = isOwnStore
    self.dataDirectory = dataDirectory
    self.endpoints = endpoints
    self.machine = machine
  }

  /// How long a member may send nothing of its snapshot.
  private static let downloadTimeout = Duration.seconds(600)

  /// - Parameters:
  ///   - path: an absolute path. An existing file is replaced.
  ///   - needsQuorum: if false, a member without a quorum is used when no other one works; its data may be stale.
  public func save(to path: String, needsQuorum: Bool) async throws -> SnapshotArchive.Manifest {
    if isOwnStore { try DataDirectory.checkStoreRuns(dataDirectory) }
    // A snapshot without its ranges would be restored with the default ones.
    let network: ClusterNetwork? = try MachineState(directory: dataDirectory).network
    let keys = try ClusterKeys(dataDirectory: dataDirectory)
    let folder = URL(filePath: path).deletingLastPathComponent().path
    let staging = try StagingFolder(in: folder)
    defer { staging.remove() }
    do {
      let created = Timestamp.now
      let store = "\(staging.path)/\(SnapshotArchive.storeName)"
      try await download(to: store, needsQuorum: needsQuorum)
      guard try ClusterKeys(dataDirectory: dataDirectory) == keys else {
        throw StartFailure("the cluster's keys changed during the snapshot; try again")
      }
      let file = try ClientSnapshotFile(store)
      let manifest = SnapshotArchive.Manifest(
        created: created.description, machine: machine, revision: try file.backend().status().revision,
        storeBytes: Int64(file.size), network: network)
      let archive = staging.path + "/snapshot.tar"
      try SnapshotArchive.pack(folder: staging.path, keys: keys, manifest: manifest, to: archive)
      try SnapshotArchive(path: archive).verify()
      guard rename(archive, path) == 0 else { throw StartFailure(errorText(errno)) }
      try SecretFiles(directory: folder).sync()
      return manifest
    } catch {
      throw StartFailure("cannot save \(path): \(StagingFolder.reason(error))").caused(by: error)
    }
  }

  private func download(to path: String, needsQuorum: Bool) async throws {
    var reasons: [String] = []
    for checksQuorum in needsQuorum ? [true] : [true, false] {
      reasons = []
      for endpoint in endpoints {
        try Task.checkCancellation()
        do {
          try await download(from: endpoint, to: path, checksQuorum: checksQuorum)
          if !checksQuorum { printError("martlet: \(endpoint) has no quorum; its snapshot may be stale") }
          return
        } catch {
          reasons.append("\(endpoint): \((error as? StoreError)?.message ?? "\(error)")")
        }
      }
    }
    throw StartFailure(
      "no member of the store gave a snapshot that could be saved (\(reasons.joined(separator: "; ")))")
  }

  private func download(from endpoint: String, to path: String, checksQuorum: Bool) async throws {
    guard let member = StoreClient.Endpoint(endpoint) else { throw UsageFailure("'\(endpoint)' is not a URL") }
    var settings = MessageClient.Settings(endpoints: [member])
    settings.callTimeout = .seconds(3)
    let client = MessageClient(settings)
    let watchdog = Task {
      var before: Int64
      repeat {
        before = Disk.usage(of: path + ".part")
        try await Task.sleep(for: Self.downloadTimeout)
      } while Disk.usage(of: path + ".part") > before
      client.close()
    }
    defer {
      watchdog.cancel()
      client.close()
    }
    try await withTaskCancellationHandler {
      try await verifyListener(at: member)
      try await client.connect()
      if checksQuorum {
        // A member that answers a linearizable read has every write that was acknowledged before the read.
        var request = Etcdserverpb_RangeRequest()
        request.key = Data("health".utf8)
        let _: Etcdserverpb_RangeResponse = try await client.call("KV/Range", request, isSafe: true)
      }
      try await SnapshotDownload(path: path).run(client)
      // The client connects again if its connection breaks, perhaps to another process.
      try await verifyListener(at: member)
    } onCancel: {
      client.close()
    }
  }

  /// A machine without members uses a store that any user may run.
  private func verifyListener(at member: StoreClient.Endpoint) async throws {
    let folder: String = dataDirectory + "/store"
    if !Disk.names(in: folder).isEmpty { try await StoreGuard.verifyListener(at: member, ofStoreIn: folder) }
  }
}

extension SnapshotSaver: BackupSource {
  /// The data directory of the machine's first store member, or the `pki` directory if the store runs elsewhere.
  public var idDirectory: String {
    let members: [String] = Disk.names(in: dataDirectory + "/store").map { "\(dataDirectory)/store/\($0)" }
    return members.filter { Disk.exists($0 + "/snap") }.min() ?? dataDirectory + "/pki"
  }

  public func saveCurrent(to path: String) async throws -> Int64 {
    try await save(to: path, needsQuorum: true).revision
  }

  public func verify(_ path: String) throws { try SnapshotArchive(path: path).verify() }
}

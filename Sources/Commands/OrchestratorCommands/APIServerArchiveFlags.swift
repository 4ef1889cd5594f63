import APIServer
import ArgumentParser
import Foundation
import KubeAPI
import KubeClient
import Linux
import Primitives
import SnapshotStorage
import StoreMember

/// What `martlet up` tells the API server about the way back from a deletion, for the web UI.
struct APIServerArchiveFlags: ParsableArguments {
  /// The store's `--etcd-archive-retention`.
  @Option(help: .hidden) var archiveRetention: String?
  /// The controllers' flag of this name.
  @Option(help: .hidden) var volumeTrashRetention: String?

  /// - Parameter historyFile: lies in the machine's data directory; nil for an API server that runs on its own.
  func apply(to configuration: inout KubeAPIServer.Configuration, historyFile: String?) throws {
    guard let historyFile else { return }
    guard let retention = GoDuration.parseWithDays(archiveRetention ?? ArchivePlan.defaultRetention) else {
      throw UsageFailure("--archive-retention must be a duration such as 72h")
    }
    let directory: String = URL(filePath: NodeFiles.absolute(historyFile)).deletingLastPathComponent().path
    let flags: [String] =
      ["--data-dir", directory]
      + (configuration.encryptionFile.map { ["--encryption-provider-config", NodeFiles.absolute($0)] } ?? [])
    configuration.archive = MachineArchive(
      machine: Machine.hostname, flags: flags, kubeconfig: directory + "/kubeconfig", retention: retention,
      trashRetention: volumeTrashRetention, state: { Self.state(ofArchiveIn: directory) },
      listDeleted: { try await ListDeletedProcess.run(flags) })
  }

  private static func state(ofArchiveIn directory: String) -> MachineArchive.State {
    // Without `--s3`, `martlet undelete` reads the folder, whose status comes first.
    guard let status = ArchiveStatus.read(in: directory).first, !status.waitsForUpgrade else { return .absent }
    let isOverdue: Bool = status.isOverdue(at: Timestamp.wallClock().secondsSinceEpoch)
    return status.history == nil || status.error != nil || isOverdue || status.isUnrestorable ? .failing : .working
  }
}

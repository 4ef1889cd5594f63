import EtcdTransport
import HostEnvironment
import KubeAPI
import KubeSchema
import Logging
import Primitives

/// Keeps this server from serving a store that a kube-apiserver uses. The two record node ports in different keys, so
/// together they would give one port to two Services.
///
/// A kube-apiserver rewrites two records every ten seconds, its *heartbeats*:
///
/// | record | after the server has stopped |
/// |---|---|
/// | its master lease | It is deleted at once, or expires within 15 seconds of a crash. |
/// | its identity Lease | It stays for an hour or more. |
///
/// A starting server therefore waits only for master leases, and a running one exits at the next heartbeat of either
/// kind. Only a new write is evidence: a record that is merely there may come from a snapshot.
package struct ForeignServers: Sendable {
  private enum Limits {
    /// Longer than the time between two heartbeats.
    static let silence: Duration = .seconds(15)
    static let pollInterval: Duration = .milliseconds(200)
  }

  private static let masterLeases: [UInt8] = Array("/registry/masterleases/".utf8)
  private static let identityLeases: [UInt8] = Array("/registry/leases/kube-system/apiserver-".utf8)

  /// The store without decryption, which would hide who wrote a record.
  let store: any ObjectStore
  let encryption: EncryptionConfiguration
  let logger: Logger

  static func isHeartbeat(_ record: StoreRecord, _ encryption: EncryptionConfiguration) -> Bool {
    guard record.key.starts(with: masterLeases) || record.key.starts(with: identityLeases) else { return false }
    guard case .value(let value, _) = encryption.read(record.value, at: record.key) else {
      return record.value.starts(with: ProtobufObject.magic)
    }
    return ForeignRecord.isOne(value)
  }

  /// Returns when no kube-apiserver has a master lease, or none has renewed its lease in time.
  ///
  /// - Throws: a `StartFailure` if one renews its lease, or the store's error.
  func waitUntilGone() async throws {
    var start: (revision: Revision, time: MonotonicTime)?
    while !Task.isCancelled {
      let page: StorePage = try await store.read(StoreQuery(.prefix(Self.masterLeases)))
      let leases: [StoreRecord] = page.records.filter { Self.isHeartbeat($0, encryption) }
      if leases.isEmpty { return }
      if let start {
        if let renewed = leases.first(where: { $0.modRevision > start.revision }) { throw Self.refusal(renewed) }
        if MonotonicTime.now - start.time > Limits.silence { return }
      } else {
        logger.notice("waiting for the master lease of a kube-apiserver to expire")
        start = (page.revision, .now)
      }
      try? await Task.pause(for: Limits.pollInterval)
    }
  }

  /// Throws at the first heartbeat that the store's watches bring. Returns when the task is cancelled.
  package static func refuseHeartbeats(in store: EncryptedStore) async throws {
    for await record in store.foreignHeartbeats.stream { throw refusal(record) }
  }

  private static func refusal(_ heartbeat: StoreRecord) -> StartFailure {
    StartFailure(
      "a kube-apiserver is using this store: it has just written \(String(decoding: heartbeat.key, as: UTF8.self)). "
        + "The two would give the same node port to different Services. Stop every kube-apiserver, and start again")
  }
}

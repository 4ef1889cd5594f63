import ClusterSettings
import EtcdTransport
import Foundation
import Primitives
import RequestHandlers

/// The store's record with the cluster's copy of some files. The API can neither read nor write it.
///
/// `Docs/Internals/Formats/Cluster.md` has the format.
package final class CopyRecords<Copy: CopiedSetting>: Sendable {
  package struct Record: Codable, Equatable, Sendable {
    /// Nil after the files were removed, and if they are too large.
    package var copy: Copy?
    /// Set if the cluster has files that the store can't hold.
    package var isTooLarge: Bool?

    package init(_ copy: Copy?) {
      let fits: Bool = (try? JSONEncoder().encode(copy).count <= CopyRecords.mostBytes) == true
      self.copy = fits ? copy : nil
      isTooLarge = fits ? nil : true
    }
  }

  private struct Setting: ClusterSetting {
    var key: String { "/registry/\(Copy.name)files/cluster" }

    func encode(_ record: Record) throws -> [UInt8] { Array(try JSONEncoder().encode(record)) }
    func decode(_ stored: [UInt8]) throws -> Record { try JSONDecoder().decode(Record.self, from: Data(stored)) }
  }

  /// The store takes requests of 1.5 MiB.
  private static var mostBytes: Int { 1 << 20 }

  private let client: StoreClient

  /// Nil without endpoints, as on a worker.
  ///
  /// - Parameter apiServer: the API server's arguments, which name the credentials for an external store.
  package init?(directory: String, endpoints: [String], isOwnStore: Bool, apiServer: [String], timeout: Duration) {
    guard
      let client = StoreClient.ofMachine(
        directory, endpoints: endpoints, verifiesMembers: isOwnStore, apiServer: apiServer, timeout: timeout)
    else { return nil }
    self.client = client
  }

  deinit { client.close() }

  package static func isUnavailable(_ error: any Error) -> Bool { error is StoreError }

  package func read() async throws -> Record { try await Setting().read(from: StoreSettings(client)) ?? Record(nil) }

  package func write(_ record: Record) async throws {
    try await Setting().update(in: StoreSettings(client), absent: Record(nil), discardsDamage: true) { _ in record }
  }
}

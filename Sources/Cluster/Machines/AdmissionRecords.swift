import ClusterSettings
import EtcdTransport
import Foundation
import Primitives
import RequestHandlers

/// The store's record with the cluster's `AdmissionCopy`. The API can neither read nor write it.
///
/// `Docs/Internals/Formats/Cluster.md` has the format.
package final class AdmissionRecords: Sendable {
  package struct Record: Codable, Equatable, Sendable {
    /// Nil after the files were removed, and if they are too large.
    package var copy: AdmissionCopy?
    /// Set if the cluster has admission files that the store can't hold.
    package var isTooLarge: Bool?

    package init(_ copy: AdmissionCopy?) {
      let fits: Bool = (try? JSONEncoder().encode(copy).count <= AdmissionRecords.mostBytes) == true
      self.copy = fits ? copy : nil
      isTooLarge = fits ? nil : true
    }
  }

  private struct Setting: ClusterSetting {
    let key: String = "/registry/admissionfiles/cluster"

    func encode(_ record: Record) throws -> [UInt8] { Array(try JSONEncoder().encode(record)) }
    func decode(_ stored: [UInt8]) throws -> Record { try JSONDecoder().decode(Record.self, from: Data(stored)) }
  }

  /// The store takes requests of 1.5 MiB.
  private static let mostBytes: Int = 1 << 20

  private let client: StoreClient

  /// Nil for a store that needs TLS: only the API server has its credentials.
  package init?(directory: String, endpoints: [String], timeout: Duration) {
    guard let client = StoreClient.ofMachine(directory, endpoints: endpoints, timeout: timeout) else { return nil }
    self.client = client
  }

  deinit { client.close() }

  package static func isUnavailable(_ error: any Error) -> Bool { error is StoreError }

  package func read() async throws -> Record { try await Setting().read(from: StoreSettings(client)) ?? Record(nil) }

  package func write(_ record: Record) async throws {
    try await Setting().update(in: StoreSettings(client), absent: Record(nil), discardsDamage: true) { _ in record }
  }
}

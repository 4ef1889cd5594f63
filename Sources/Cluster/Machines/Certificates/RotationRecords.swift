import ClusterPlan
import ClusterSettings
import EtcdTransport
import Foundation
import Primitives
import RequestHandlers

/// The store's records through which `martlet certificate` and the control-plane machines' supervisors talk.
///
/// The records aren't Kubernetes objects, so the API can neither read nor write them.
/// `Docs/Internals/Formats/Cluster.md` has the format.
final class RotationRecords: Sendable {
  /// The step that was begun last. Only the command writes it.
  struct Order: Codable, Equatable, Sendable {
    var step: RotationPlan.Step
    /// The serial of the sealed keys.
    var serial: Int64
    var sealedKeys: Data
    /// A new ID each time a command begins or resumes a step. A machine shows that it is alive by echoing the ID.
    var call: String = UUID().uuidString
    /// The addresses of the running machines that may take the step.
    var admitted: [String] = []
    var admitsAll: Bool = false
    var isFinished: Bool = false
  }

  /// A machine's answer, written while all its parts run.
  struct Report: Codable, Equatable, Sendable {
    var address: String
    /// The address that the machine's API server advertises instead of `address`, behind a NAT.
    var externalAddress: String?
    var call: String
    /// The serial of the keys with which the machine's parts were started.
    var serial: Int64
    /// The machine's own nodes, which get their certificates from the machine's files.
    var nodes: [String]
    var failure: String?
    /// Nil from release 0.4, which would keep its `sa.key`.
    var replacesTokenKey: Bool? = true
  }

  /// Somebody else has replaced the order.
  struct Conflict: Error {}

  struct OrderSetting: ClusterSetting {
    let key: String = "/registry/keyrotation/order"

    func encode(_ order: Order) throws -> [UInt8] { Array(try JSONEncoder().encode(order)) }

    func decode(_ stored: [UInt8]) throws -> Order {
      guard let order = try? JSONDecoder().decode(Order.self, from: Data(stored)) else {
        throw StartFailure("the store's record \(key) is damaged or from a newer release")
      }
      return order
    }
  }

  static let reportFolder: String = "/registry/keyrotation/reports"

  private let setting: OrderSetting = OrderSetting()
  private let client: StoreClient

  /// Nil for a store that needs TLS: only the API server has its credentials.
  ///
  /// - Parameter isOwnStore: whether the endpoints are those of the machine's own members.
  init?(directory: String, endpoints: [String], isOwnStore: Bool, timeout: Duration) {
    guard
      let client = StoreClient.ofMachine(
        directory, endpoints: endpoints.filter { !$0.hasPrefix("https:") }, verifiesMembers: isOwnStore, apiServer: [],
        timeout: timeout)
    else { return nil }
    self.client = client
  }

  deinit { client.close() }

  func order(isSerializable: Bool = false) async throws -> Order? {
    var query = StoreQuery(.key(Array(setting.key.utf8)))
    query.isSerializable = isSerializable
    return try await client.read(query).records.first.map { try setting.decode($0.value) }
  }

  /// May be repeated after an error.
  ///
  /// - Throws: ``Conflict`` unless the stored order's `call` equals that of `order` or `former`.
  func write(_ order: Order, replacing former: Order?) async throws {
    try await setting.update(in: StoreSettings(client)) { stored in
      guard [order.call, former?.call].contains(stored?.call) else { throw Conflict() }
      return order
    }
  }

  func reports(answering order: Order) async throws -> [Report] {
    try await client.read(StoreQuery(.prefix(Array("\(Self.reportFolder)/".utf8)))).records
      .compactMap { try? JSONDecoder().decode(Report.self, from: Data($0.value)) }.filter { $0.call == order.call }
  }

  func write(_ report: Report) async throws {
    try await client.put(Array("\(Self.reportFolder)/\(report.address)".utf8), Array(JSONEncoder().encode(report)))
  }

  func delete(folder: String) async throws { try await client.delete(.prefix(Array("\(folder)/".utf8))) }
}

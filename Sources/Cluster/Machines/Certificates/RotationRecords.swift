import ClusterPlan
import EtcdMessages
import EtcdProto
import EtcdTransport
import Foundation
import Primitives
import SwiftProtobuf

/// The store's records through which `martlet certificate` and the control-plane machines' supervisors talk.
///
/// They are no objects, so the API can neither read nor write them. `Docs/Certificates.md` has the format.
final class RotationRecords: Sendable {
  /// The step that was begun last. Only the command writes it.
  struct Order: Codable, Equatable, Sendable {
    var step: RotationPlan.Step
    /// That of the sealed keys.
    var serial: Int64
    var sealedKeys: Data
    /// New whenever a command begins or resumes a step. A machine that repeats it is alive.
    var call: String = UUID().uuidString
    /// The addresses of the running machines that may take the step.
    var admitted: [String] = []
    var admitsAll: Bool = false
    var isFinished: Bool = false
  }

  /// A machine's answer, written while all its parts run.
  struct Report: Codable, Equatable, Sendable {
    var address: String
    /// What its API server advertises instead, behind a NAT.
    var externalAddress: String?
    var call: String
    /// That of the keys with which the parts were started.
    var serial: Int64
    /// Its own nodes, which get their certificates from its files.
    var nodes: [String]
    var failure: String?
  }

  /// Somebody else has replaced the order.
  struct Conflict: Error {}

  private static let orderKey: String = "/registry/keyrotation/order"
  static let reportFolder: String = "/registry/keyrotation/reports"

  private let client: MessageClient

  /// Nil for a store that needs TLS: only the API server has its credentials.
  init?(endpoints: [String], timeout: Duration) {
    let parsed = endpoints.filter { !$0.hasPrefix("https:") }.compactMap { StoreClient.Endpoint($0) }
    guard !parsed.isEmpty else { return nil }
    var settings = MessageClient.Settings(endpoints: parsed)
    settings.callTimeout = timeout
    client = MessageClient(settings)
  }

  deinit { client.close() }

  func order(isSerializable: Bool = false) async throws -> (order: Order, revision: Int64)? {
    let request = Etcdserverpb_RangeRequest.with {
      ($0.key, $0.serializable) = (Data(Self.orderKey.utf8), isSerializable)
    }
    let answer: Etcdserverpb_RangeResponse = try await client.call("KV/Range", request, isSafe: true)
    guard let record = answer.kvs.first else { return nil }
    guard let order = try? JSONDecoder().decode(Order.self, from: record.value) else {
      throw StartFailure("the store's record \(Self.orderKey) is damaged or from a newer release")
    }
    return (order, record.modRevision)
  }

  /// May be repeated after an error.
  ///
  /// - Throws: ``Conflict`` unless the stored order has the call of `order` or of `former`.
  func write(_ order: Order, replacing former: Order?) async throws {
    let stored = try await self.order()
    guard [order.call, former?.call].contains(stored?.order.call) else { throw Conflict() }
    var request = Etcdserverpb_TxnRequest()
    request.compare = [
      .with { ($0.key, $0.target, $0.modRevision) = (Data(Self.orderKey.utf8), .mod, stored?.revision ?? 0) }
    ]
    request.success = [try .with { $0.requestPut = try Self.put(order, at: Self.orderKey) }]
    let answer: Etcdserverpb_TxnResponse = try await client.call("KV/Txn", request)
    guard answer.succeeded else { throw StartFailure("the rotation's record changed while it was written") }
  }

  func reports(answering order: Order) async throws -> [Report] {
    let request = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = Self.range(Self.reportFolder) }
    let answer: Etcdserverpb_RangeResponse = try await client.call("KV/Range", request, isSafe: true)
    return answer.kvs.compactMap { try? JSONDecoder().decode(Report.self, from: $0.value) }
      .filter { $0.call == order.call }
  }

  func write(_ report: Report) async throws {
    let request = try Self.put(report, at: "\(Self.reportFolder)/\(report.address)")
    let _: Etcdserverpb_PutResponse = try await client.call("KV/Put", request, isSafe: true)
  }

  func delete(folder: String) async throws {
    let request = Etcdserverpb_DeleteRangeRequest.with { ($0.key, $0.rangeEnd) = Self.range(folder) }
    let _: Etcdserverpb_DeleteRangeResponse = try await client.call("KV/DeleteRange", request, isSafe: true)
  }

  /// `0` follows `/`.
  private static func range(_ folder: String) -> (Data, Data) { (Data("\(folder)/".utf8), Data("\(folder)0".utf8)) }

  private static func put(_ value: some Encodable, at key: String) throws -> Etcdserverpb_PutRequest {
    try .with { ($0.key, $0.value) = (Data(key.utf8), try JSONEncoder().encode(value)) }
  }
}

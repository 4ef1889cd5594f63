import Foundation
import KubeAPI
import PluginRPC
import SwiftProtobuf

/// The calls to one instance of a DRA driver's node plug-in.
struct DRADriver: Sendable {
  /// The preferred one first. Their messages are the same.
  private static let services: [String] = ["v1.DRAPlugin", "v1beta1.DRAPlugin"]

  let plugin: PluginInfo
  let client: RPCClient
  private let inProcess: ClaimManager.DriverCall?

  init(_ plugin: PluginInfo, socket: String, inProcess: ClaimManager.DriverCall?) throws {
    guard let service: String = Self.services.first(where: plugin.versions.contains) else {
      throw DeviceError("DRA driver \(plugin.name) supports \(plugin.versions); this node needs \(Self.services)")
    }
    (self.plugin, self.inProcess) = (plugin, inProcess)
    client = RPCClient(socket: socket, service: "k8s.io.kubelet.pkg.apis.dra." + service)
  }

  /// A driver that was killed leaves its sockets behind, and so stays registered.
  func isAlive() async -> Bool { inProcess != nil ? true : await client.isListening() }

  /// - Returns: the devices of each claim, in the claims' order.
  func prepare(_ claims: [ClaimLedger.Claim]) async throws -> [[ClaimLedger.Device]] {
    try await call("NodePrepareResources", claims, error: \WirePreparation.error).map { preparation in
      preparation.devices.map { device in
        ClaimLedger.Device(
          id: DeviceID(driver: plugin.name, pool: device.pool, device: device.name), requests: device.requests,
          cdiDevices: device.cdiDevices)
      }
    }
  }

  func unprepare(_ claims: [ClaimLedger.Claim]) async throws {
    _ = try await call("NodeUnprepareResources", claims) { (outcome: WireNames) in outcome.names.joined() }
  }

  private func call<Outcome: Message>(
    _ method: String, _ claims: [ClaimLedger.Claim], error problem: (Outcome) -> String
  ) async throws -> [Outcome] {
    if let inProcess {
      try await inProcess(method, claims.map(\.uid))
      return claims.map { _ in Outcome() }
    }
    let items: [WireClaim] = claims.map { claim in
      .with { ($0.namespace, $0.uid, $0.name) = (claim.namespace, claim.uid, claim.name) }
    }
    do {
      let response: WireOutcomes = try await client.call(method, WireList(items), timeout: ClaimManager.Limits.call)
      return try claims.map { claim in
        guard let bytes: Data = response.claims[claim.uid] else {
          throw DeviceError("the response skips ResourceClaim \(claim.name)")
        }
        guard bytes.count <= DeviceManager.Limits.accessBytes else {
          throw DeviceError(
            "ResourceClaim \(claim.name): the response exceeds \(DeviceManager.Limits.accessBytes) bytes")
        }
        let outcome: Outcome = try Outcome(serializedBytes: bytes)
        guard problem(outcome).isEmpty else { throw DeviceError("ResourceClaim \(claim.name): \(problem(outcome))") }
        return outcome
      }
    } catch {
      throw DeviceError("DRA driver \(plugin.name): \(method): \(error)".keepingEnds(within: 900))
    }
  }
}

import Foundation
import KubeAPI
import PluginRPC
import SwiftProtobuf

/// The pod-resources socket, at which exporters learn which pod has which device.
extension DeviceManager {
  nonisolated var podResourcesMethods: [String: RPCServer.Method] {
    let service = "/v1.PodResourcesLister/"
    return [
      service + "List": .unary { (_: WireEmpty) in try WireList(await self.pods()) },
      service + "GetAllocatableResources": .unary { (_: WireEmpty) in try WireList(await self.healthyDevices()) },
      service + "Get": .unary { (wanted: WirePod) in
        guard let pod = await self.pods().first(where: { $0.name == wanted.name && $0.namespace == wanted.namespace })
        else { throw DeviceError("pod \(wanted.name) in namespace \(wanted.namespace) not found") }
        return try WireList([pod])
      },
    ]
  }

  private func pods() async -> [WirePod] {
    let claimed: ClaimLedger = await claims?.ledger ?? ClaimLedger()
    return (await host?.activePods() ?? []).map { object in
      let pod = PodView(object)
      let held = ledger.assignments.filter { $0.request.pod == pod.uid }
      var result = WirePod.with { ($0.name, $0.namespace) = (pod.name, pod.namespace) }
      for container in pod.initContainers.filter({ $0["restartPolicy"] == "Always" }) + pod.containers {
        let name = container["name"].string ?? ""
        let devices = held.filter { $0.request.container == name }.flatMap { describe($0.ids, of: $0.request.resource) }
        let claims: [WirePod.Claim] = claimed.uses(of: container, in: pod).map { use in
          .with { ($0.name, $0.namespace, $0.devices) = (use.claim, pod.namespace, use.devices.map(describe)) }
        }
        result.containers.append(.with { ($0.name, $0.devices, $0.claims) = (name, devices, claims) })
      }
      return result
    }
  }

  private func describe(_ device: ClaimLedger.Device) -> WirePod.ClaimedDevice {
    .with {
      ($0.driver, $0.pool, $0.name) = (device.id.driver, device.id.pool, device.id.device)
      $0.cdiDevices = device.cdiDevices.map { name in .with { $0.names = [name] } }
    }
  }

  private func healthyDevices() -> [WirePod.Device] {
    ledger.devices.keys.sorted().flatMap { describe(ledger.healthy($0).sorted(), of: $0) }
  }

  private func describe(_ ids: [String], of resource: String) -> [WirePod.Device] {
    ids.map { id in
      .with { ($0.resource, $0.id, $0.topology) = (resource, id, ledger.devices[resource]?[id]?.topology ?? Data()) }
    }
  }
}

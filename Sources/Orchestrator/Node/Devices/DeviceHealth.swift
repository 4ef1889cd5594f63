import KubeAPI
import KubeClient

/// What a device plug-in or a DRA driver last said about a device.
struct DeviceHealth: Sendable, Equatable {
  typealias Entry = (resource: String, id: String, health: DeviceHealth)

  /// The API refuses a status with a longer message.
  private static let messageBytes: Int = 1_024

  /// Nil if unknown.
  let isHealthy: Bool?
  let message: String

  init(isHealthy: Bool? = nil, message: String = "") {
    self.isHealthy = isHealthy
    var start: String = String(decoding: message.utf8.prefix(Self.messageBytes), as: UTF8.self)
    while start.utf8.count > Self.messageBytes - 3 { start.unicodeScalars.removeLast() }
    self.message = message.utf8.count > Self.messageBytes ? start + "..." : message
  }

  /// A container's `allocatedResourcesStatus`, in which names and ids must be unique.
  static func status(_ entries: [Entry]) -> [Value] {
    Set(entries.map(\.resource)).sorted().map { name in
      var seen: Set<String> = []
      let devices: [Value] = entries.filter { $0.resource == name && seen.insert($0.id).inserted }.map {
        _, id, health in
        var device: Value = ["resourceID": Value(id)]
        device["health"] = health.isHealthy.map { $0 ? "Healthy" : "Unhealthy" } ?? "Unknown"
        if !health.message.isEmpty { device["message"] = Value(health.message) }
        return device
      }
      return ["name": Value(name), "resources": .array(devices)]
    }
  }
}

extension DeviceManager {
  /// A pod's status with the health of its containers' devices.
  public func addingHealth(to status: Value, of pod: PodView) async -> Value {
    guard let claims, claims.client.servedVersion.has(.resourceHealthStatus) else { return status }
    var status: Value = status
    for (key, containers) in [("initContainerStatuses", pod.initContainers), ("containerStatuses", pod.containers)] {
      for container in containers {
        guard let index: Int = status[key].elements.firstIndex(where: { $0["name"] == container["name"] }) else {
          continue
        }
        let name: String = container["name"].string ?? ""
        var entries: [DeviceHealth.Entry] = await claims.health(of: container, in: pod)
        for one in ledger.assignments where one.request.pod == pod.uid && one.request.container == name {
          let resource: String = one.request.resource
          let listed: [String: DeviceLedger.Device]? = (try? plugin(of: resource)).flatMap {
            ledger.devices[$0.resource]
          }
          for id in one.ids.prefix(Limits.healthEntries) {
            entries.append((resource, id, DeviceHealth(isHealthy: listed.map { $0[id]?.isHealthy == true })))
          }
        }
        // The last report outlives the pod's end, which it may explain.
        status[key][index]["allocatedResourcesStatus"] =
          entries.isEmpty || pod.isFinished
          ? pod.containerStatus(name)?["allocatedResourcesStatus"] ?? .null : .array(DeviceHealth.status(entries))
      }
    }
    return status
  }
}

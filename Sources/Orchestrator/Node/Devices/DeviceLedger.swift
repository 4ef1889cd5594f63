import Foundation
import KubeAPI

/// Which devices the node has, and which container holds each. Pure.
///
/// A device belongs to one pod. Within the pod, an init container has ended before the next container starts, so its
/// devices are handed on: a pod whose init container and main container ask for two GPUs each holds two, which is what
/// the scheduler has counted. A sidecar goes on running, and keeps its devices.
struct DeviceLedger: Sendable {
  struct Device: Sendable, Equatable {
    var isHealthy: Bool
    var topology: Data = Data()
  }

  /// One container's request for one resource.
  struct Request: Sendable, Equatable {
    var pod: String
    var container: String
    var resource: String
    var count: Int
    /// False for an init container that isn't a sidecar.
    var keepsRunning: Bool
  }

  struct Assignment: Sendable, Equatable {
    var request: Request
    var ids: [String]
    /// The plug-in's encoded response to Allocate. Nil after a reboot, which may have renumbered the device nodes.
    var access: Data?
    var needsPreStart: Bool = false
  }

  /// By resource, then by id.
  var devices: [String: [String: Device]] = [:]
  var assignments: [Assignment] = []

  /// In the order in which the containers start. Extended resources that no plug-in has registered are left out.
  func requests(of pod: PodView) -> [Request] {
    let containers =
      pod.initContainers.map { ($0, $0["restartPolicy"] == "Always") } + pod.containers.map { ($0, true) }
    return containers.flatMap { container, keepsRunning in
      container["resources"]["limits"].members.compactMap { limit in
        guard devices[limit.key] != nil, let count = limit.value.quantity?.value, count > 0,
          !pod.getsByClaim(limit.key)
        else { return nil }
        return Request(
          pod: pod.uid, container: container["name"].string ?? "", resource: limit.key, count: Int(count),
          keepsRunning: keepsRunning)
      }
    }
  }

  func assignment(for request: Request) -> Assignment? { assignments.first { $0.request == request } }

  func healthy(_ resource: String) -> Set<String> {
    Set(devices[resource, default: [:]].filter(\.value.isHealthy).keys)
  }

  /// The devices that a container reuses from earlier containers of its pod, and the devices that no pod holds. Both
  /// lists are sorted.
  func candidates(for request: Request) -> (reused: [String], free: [String]) {
    if let earlier = assignment(for: request) { return (earlier.ids, []) }
    let all = assignments.filter { $0.request.resource == request.resource }
    let own = all.filter { $0.request.pod == request.pod }
    let healthy = healthy(request.resource)
    let reusable = healthy.intersection(own.flatMap(\.ids)).subtracting(
      own.filter(\.request.keepsRunning).flatMap(\.ids))
    return (Array(reusable.sorted().prefix(request.count)), healthy.subtracting(all.flatMap(\.ids)).sorted())
  }

  /// A plug-in's preference counts only as far as it names free devices.
  static func choose(_ count: Int, reused: [String], free: [String], preferred: [String]) -> [String] {
    var left = Set(free)
    return Array((reused + (preferred + free).filter { left.remove($0) != nil }).prefix(count))
  }

  mutating func record(_ assignment: Assignment) {
    assignments.removeAll { $0.request == assignment.request }
    assignments.append(assignment)
  }

  /// After a reboot a pod gets the same devices again, unless one of them is lost: then all are chosen again.
  mutating func forgetLostDevices(of pod: String, resource: String) {
    let isStale = { (one: Assignment) in one.access == nil && one.request.pod == pod && one.request.resource == resource
    }
    if !healthy(resource).isSuperset(of: assignments.filter(isStale).flatMap(\.ids)) {
      assignments.removeAll(where: isStale)
    }
  }
}

extension DeviceLedger {
  func checkpoint(bootID: String) -> Value {
    var resources: Value = [:]
    for (name, devices) in devices.sorted(by: { $0.key < $1.key }) { resources[name] = Value(devices.keys.sorted()) }
    let entries: [Value] = assignments.map { one in
      [
        "pod": Value(one.request.pod), "container": Value(one.request.container),
        "resource": Value(one.request.resource), "keepsRunning": Value(one.request.keepsRunning), "ids": Value(one.ids),
        "access": one.access.map { Value($0.base64EncodedString()) } ?? .null, "preStart": Value(one.needsPreStart),
      ]
    }
    return ["bootID": Value(bootID), "resources": resources, "assignments": .array(entries)]
  }

  /// All devices are unhealthy until their plug-in lists them again.
  init(checkpoint: Value, bootID: String) {
    for resource in checkpoint["resources"].members {
      devices[resource.key] = resource.value.strings.reduce(into: [:]) { $0[$1] = Device(isHealthy: false) }
    }
    assignments = checkpoint["assignments"].elements.map { entry in
      let ids = entry["ids"].strings
      let request = Request(
        pod: entry["pod"].string ?? "", container: entry["container"].string ?? "",
        resource: entry["resource"].string ?? "", count: ids.count, keepsRunning: entry["keepsRunning"] == true)
      let access = checkpoint["bootID"].string == bootID ? entry["access"].string : nil
      return Assignment(
        request: request, ids: ids, access: access.flatMap { Data(base64Encoded: $0) },
        needsPreStart: entry["preStart"] == true)
    }
  }
}

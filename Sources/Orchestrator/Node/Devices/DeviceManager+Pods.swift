import Containers
import Foundation
import KubeAPI
import Linux
import SwiftProtobuf

/// Gives devices to pods.
extension DeviceManager {
  /// Allocates for all containers of a pod that hasn't started, or for none.
  public func admit(_ pod: PodView) async throws {
    do { try await allocate(for: pod) } catch {
      ledger.assignments.removeAll { $0.request.pod == pod.uid }
      throw error
    }
  }

  /// Has the plug-ins prepare a container's devices, and adds what the container needs to use them.
  public func equip(_ configuration: ContainerConfiguration, of pod: PodView) async throws -> ContainerConfiguration {
    // Allocate here too, because static pods skip admission, and so do all pods after a reboot.
    try await allocate(for: pod)
    var configuration = configuration
    for one in ledger.assignments where one.request.pod == pod.uid && one.request.container == configuration.name {
      if one.needsPreStart { try await plugin(of: one.request.resource).preStart(one.ids) }
      try configuration.add(WireAccess(serializedBytes: one.access ?? Data()), of: one.request.resource)
    }
    for container in pod.initContainers + pod.containers where container["name"].string == configuration.name {
      for name in try await claims?.cdiDevices(of: container, in: pod) ?? []
      where !configuration.cdiDevices.contains(name) { configuration.cdiDevices.append(name) }
    }
    return configuration
  }

  private func allocate(for pod: PodView) async throws {
    for request in ledger.requests(of: pod) where ledger.assignment(for: request)?.access == nil {
      let deadline = ContinuousClock.now + Limits.turn
      while !busy.insert(request.resource).inserted {
        guard .now < deadline else {
          throw DeviceError(
            "device plugin \(request.resource) is still busy with a call for another pod", isTemporary: true)
        }
        try await Task.sleep(for: .milliseconds(20))
      }
      defer { busy.remove(request.resource) }
      try await allocate(request)
    }
  }

  private func allocate(_ request: DeviceLedger.Request) async throws {
    let ending = await releaseEndedPods()
    let plugin = try plugin(of: request.resource)
    ledger.forgetLostDevices(of: request.pod, resource: request.resource)
    let (reused, free) = ledger.candidates(for: request)
    guard reused.count + free.count >= request.count else {
      throw DeviceError(
        "requested number of devices unavailable for \(request.resource). "
          + "Requested: \(request.count - reused.count), Available: \(free.count)",
        isTemporary: ledger.assignments.contains {
          $0.request.resource == request.resource && ending.contains($0.request.pod)
        })
    }
    let preferred = try await plugin.preferred(request.count, reused: reused, free: free)
    let ids = DeviceLedger.choose(request.count, reused: reused, free: free, preferred: preferred)
    let access = try await plugin.allocate(ids)
    ledger.record(.init(request: request, ids: ids, access: access, needsPreStart: plugin.options.needsPreStart))
    do { try await save() } catch {
      ledger.record(.init(request: request, ids: ids))
      throw DeviceError("cannot record the devices of \(request.resource): \(error)", isTemporary: true)
    }
  }

  /// - Returns: the pods that will release their devices soon.
  @discardableResult
  func releaseEndedPods() async -> Set<String> {
    var ending: Set<String> = []
    for uid in Set(ledger.assignments.map(\.request.pod)) {
      switch await host?.hold(ofPod: uid) {
      case .ended: ledger.assignments.removeAll { $0.request.pod == uid }
      case .ending: ending.insert(uid)
      case .lasting, nil: break
      }
    }
    return ending
  }
}

extension ContainerConfiguration {
  /// Adds a plug-in's response. As in kubelet, settings from the pod's manifest or from an earlier plug-in win.
  fileprivate mutating func add(_ access: WireAccess, of resource: String) throws {
    for (name, value) in access.environment.sorted(by: <) where !environment.contains(where: { $0.name == name }) {
      environment.append((name, value))
    }
    for mount in access.mounts where !mounts.contains(where: { $0.target == mount.containerPath }) {
      // As containerd does.
      if mount.hostPath.hasPrefix("/"), !Disk.exists(mount.hostPath) { try Disk.makeDirectories(mount.hostPath) }
      mounts.append(Mount(source: mount.hostPath, target: mount.containerPath, isReadOnly: mount.isReadOnly))
    }
    for node in access.nodes {
      let path = node.containerPath.isEmpty ? node.hostPath : node.containerPath
      if devices.contains(where: { $0.containerPath == path }) { continue }
      // The runtime's error wouldn't name the plug-in.
      guard Disk.exists(node.hostPath) else {
        throw DeviceError("device plugin \(resource): the device \(node.hostPath) does not exist")
      }
      devices.append(Device(hostPath: node.hostPath, containerPath: path, permissions: node.permissions))
    }
    annotations.merge(access.annotations) { earlier, _ in earlier }
    for name in access.cdiDevices.flatMap(\.names) where !cdiDevices.contains(name) { cdiDevices.append(name) }
  }
}

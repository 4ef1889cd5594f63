import KubeAPI
import KubeClient
import SimulatedMachines

/// More pods than devices: each node has one device, and one more is on the network.
extension User {
  func useDevices() async throws {
    try await publishDevices()
    for _ in 0..<3 {
      var spec: Value = Manifest.podSpec(ends: oneIn(2))
      for name in pick(["own"], ["own"], ["shared"], ["shared", "own"], []) {
        var request: Value = ["deviceClassName": "gpu"]
        if name == "own" {
          (request["count"], request["tolerations"]) = (pick(1, 1, 1, 2), [DeviceTaintRules.toleration])
        }
        let claim: Value = ["devices": ["requests": [["name": "gpu", "exactly": request]]]]
        if name == "own" {
          let template: Value = Manifest.object("gpu", ["metadata": ["labels": ["app": "gpu"]], "spec": claim])
          try? await toggle(.resourceClaimTemplates, template, deletesOneIn: .max)
        } else {
          try? await toggle(.resourceClaims, Manifest.object("gpu", claim), deletesOneIn: 8)
        }
        spec["resourceClaims"].append([
          "name": Value(name), name == "own" ? "resourceClaimTemplateName" : "resourceClaimName": "gpu",
        ])
        spec["containers"][0]["resources"]["claims"].append(["name": Value(name)])
      }
      if !spec.has("resourceClaims") {
        // An API server of 1.34 has dropped the field.
        guard state.find("DeviceClass", named: "gpu")?.spec.has("extendedResourceName") == true else { continue }
        spec["containers"][0]["resources"]["limits"][DeviceChecker.resource] = "1"
      }
      var pod: Value = Manifest.object("gpu", spec)
      pod["metadata"]["name"] = Value("gpu-\(world.dice.below(6))")
      for _ in 0..<pick(1, 1, 2) { try await toggle(.pods, pod) }
    }
  }

  private func publishDevices() async throws {
    if state.find("DeviceClass", named: "gpu") == nil {
      try await client.create(
        .deviceClasses, Manifest.object("gpu", ["extendedResourceName": Value(DeviceChecker.resource)]))
    }
    for pool in state.all("Node").map(\.name) + ["network"] where state.find("ResourceSlice", named: pool) == nil {
      var spec: Value = pool == "network" ? ["allNodes": true] : ["nodeName": Value(pool)]
      (spec["driver"], spec["devices"]) = (Value(SimulatedNode.deviceDriver), [["name": "gpu"]])
      spec["pool"] = ["name": Value(pool), "generation": 1, "resourceSliceCount": 1]
      try await client.create(.resourceSlices, Manifest.object(pool, spec))
    }
  }
}

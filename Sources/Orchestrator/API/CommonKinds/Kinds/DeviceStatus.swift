import KubeAPI
import Primitives

/// What drivers report of devices in a claim's status, and what a pod's status says of its devices.
extension PodValidation {
  mutating func validate(deviceStatus device: Value, _ path: FieldPath) {
    validate(conditions: device["conditions"], limit: DeviceLimits.conditions, path.child("conditions"))
    if device.has("data") { validate(driverData: device["data"], path.child("data")) }
    let (network, path): (Value, FieldPath) = (device["networkData"], path.child("networkData"))
    limit(network["interfaceName"], toBytes: DeviceLimits.interfaceBytes, path.child("interfaceName"))
    limit(network["hardwareAddress"], toBytes: DeviceLimits.hardwareAddressBytes, path.child("hardwareAddress"))
    distinct(network["ips"], path.child("ips"))
    for (address, path) in items(network["ips"], path.child("ips"), limit: DeviceLimits.addresses) {
      check(address, path) { text in
        guard let canonical: String = CIDR(text)?.description else {
          return ["must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)"]
        }
        return canonical == text ? [] : ["must be in canonical form (\(quoted(canonical)))"]
      }
    }
  }

  mutating func validate(devicesOfPod pod: Value, _ path: FieldPath) {
    let status: Value = pod["status"]
    if let claims: Value = status.find("resourceClaimStatuses") {
      let names: Set<String?> = Set(pod["spec"]["resourceClaims"].elements.map { $0["name"].string })
      for (claim, path) in items(claims, path.child("resourceClaimStatuses"), key: "name") {
        check(claim["name"], path.child("name")) {
          names.contains($0) ? [] : ["must match the name of an entry in `spec.resourceClaims`"]
        }
        optional(claim["resourceClaimName"], path.child("resourceClaimName"), rule: TextRule.subdomain)
      }
    }
    if let claim: Value = status.find("extendedResourceClaimStatus") {
      let path: FieldPath = path.child("extendedResourceClaimStatus")
      check(claim["resourceClaimName"], path.child("resourceClaimName"), rule: TextRule.subdomain)
      require(["requestMappings"], of: claim, path)
      let specs: [String: Value] = Self.byName(PodView(pod).initContainers + PodView(pod).containers)
      let fields: [String] = ["containerName", "resourceName", "requestName"]
      var seen: Set<[String?]> = []
      for (mapping, path) in items(claim["requestMappings"], path.child("requestMappings")) {
        if !seen.insert(fields.map { mapping[$0].string }).inserted {
          for field in fields { errors.append(.duplicate(path.child(field), mapping[field])) }
        }
        require(["containerName", "resourceName"], of: mapping, path)
        required(mapping["requestName"], path.child("requestName"), rule: TextRule.label)
        named(mapping["resourceName"], path.child("resourceName")) {
          specs[mapping["containerName"].string ?? ""]?["resources"]["requests"].has($0) == true
            ? [] : ["must match one of the container's resource requests"]
        }
      }
    }
    validateHealth(in: status, "initContainerStatuses", of: pod["spec"]["initContainers"], path)
    validateHealth(in: status, "containerStatuses", of: pod["spec"]["containers"], path)
    for (index, container) in status["ephemeralContainerStatuses"].elements.enumerated()
    where container.has("allocatedResourcesStatus") {
      let path: FieldPath = path.child("ephemeralContainerStatuses").index(index).child("allocatedResourcesStatus")
      errors.append(.forbidden(path, "must not be specified in container status"))
    }
  }

  /// A container's requests and claims, as `allocatedResourcesStatus` names them.
  private static func resourceNames(of container: Value) -> Set<String> {
    let claims: [String] = container["resources"]["claims"].elements.map { claim in
      "claim:" + ["name", "request"].compactMap { claim[$0].string }.joined(separator: "/")
    }
    return Set(claims + container["resources"]["requests"].members.map(\.key))
  }

  private mutating func validateHealth(in status: Value, _ list: String, of containers: Value, _ path: FieldPath) {
    var names: [String: Set<String>] = [:]
    for (index, container) in status[list].elements.enumerated() {
      guard let resources: Value = container.find("allocatedResourcesStatus") else { continue }
      if names.isEmpty { names = Self.byName(containers.elements).mapValues(Self.resourceNames) }
      for (resource, path) in items(resources, path.child(list).index(index).child("allocatedResourcesStatus")) {
        check(resource["name"], path.child("name")) {
          names[container["name"].string ?? ""]?.contains($0) == false
            ? ["must match one of the container's resource requests or claims"] : []
        }
        for (device, path) in items(resource["resources"], path.child("resources"), key: "resourceID") {
          supported(device["health"], ["Healthy", "Unhealthy", "Unknown"], path.child("health"))
          limit(device["message"], toBytes: DeviceLimits.healthMessageBytes, path.child("message"))
        }
      }
    }
  }
}

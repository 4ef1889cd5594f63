import KubeAPI
import Primitives

/// What drivers report of devices in a claim's status, and what a pod's status says of its devices.
extension PodValidation {
  mutating func validate(deviceStatus device: Value, _ path: FieldPath) {
    let conditions: FieldPath = path.child("conditions")
    for (condition, path) in items(device["conditions"], conditions, limit: DeviceLimits.conditions, key: "type") {
      check(condition["type"], path.child("type"), rule: Names.qualifiedNameProblems)
      supported(condition["status"], ["False", "True", "Unknown"], path.child("status"))
      notNegative(condition["observedGeneration"], path.child("observedGeneration"))
      require(["lastTransitionTime"], of: condition, path)
      required(condition["reason"], path.child("reason")) { reason in
        let isName: Bool = reason.first?.isLetter == true && reason.last != "," && reason.last != ":"
        return isName && Names.identifierProblems(reason.filter { $0 != "," && $0 != ":" }).isEmpty
          ? [] : ["a condition reason must start with a letter and consist of alphanumeric characters or '_,:'"]
      }
    }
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
      for (mapping, path) in items(claim["requestMappings"], path.child("requestMappings")) {
        require(["containerName", "resourceName", "requestName"], of: mapping, path)
      }
    }
    validateHealth(in: status, "initContainerStatuses", path)
    validateHealth(in: status, "containerStatuses", path)
  }

  private mutating func validateHealth(in status: Value, _ list: String, _ path: FieldPath) {
    for (index, container) in status[list].elements.enumerated() {
      guard let resources: Value = container.find("allocatedResourcesStatus") else { continue }
      for (resource, path) in items(resources, path.child(list).index(index).child("allocatedResourcesStatus")) {
        for (device, path) in items(resource["resources"], path.child("resources"), key: "resourceID") {
          supported(device["health"], ["Healthy", "Unhealthy", "Unknown"], path.child("health"))
          limit(device["message"], toBytes: DeviceLimits.healthMessageBytes, path.child("message"))
        }
      }
    }
  }
}

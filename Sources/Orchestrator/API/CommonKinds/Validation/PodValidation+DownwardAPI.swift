import KubeAPI

/// What a pod may be told of itself.
extension PodValidation {
  private static let resourceFields = [
    "limits.cpu", "limits.ephemeral-storage", "limits.memory", "requests.cpu", "requests.ephemeral-storage",
    "requests.memory",
  ]
  private static let byteDivisors = [
    "1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei",
  ]

  /// What the downward API tells of a container's resources, and in which unit.
  mutating func validateResourceField(_ reference: Value, _ path: FieldPath) {
    let name = reference["resource"].string ?? ""
    if name.isEmpty {
      errors.append(.required(path.child("resource")))
    } else if !Self.resourceFields.contains(name), !name.hasPrefix("limits.hugepages-"),
      !name.hasPrefix("requests.hugepages-")
    {
      errors.append(.notSupported(path.child("resource"), .string(name), Self.resourceFields))
    }
    guard let divisor = reference["divisor"].quantity, !divisor.isZero else { return }
    let (units, words): ([String], String) =
      switch name.split(separator: ".").last {
      case "cpu": (["1m", "1"], "1m and 1 are supported with the cpu resource")
      case "memory":
        (Self.byteDivisors, "\(Self.byteDivisors.joined(separator: ", ")) are supported with the memory resource")
      case "ephemeral-storage":
        (
          Self.byteDivisors,
          "\(Self.byteDivisors.joined(separator: ", ")) are supported with the local ephemeral storage resource"
        )
      default: ([], "")
      }
    if !units.isEmpty, !units.contains(where: { Value.string($0).quantity == divisor }) {
      errors.append(.invalid(path.child("divisor"), .string(name), "only divisor's values \(words)"))
    }
  }
}

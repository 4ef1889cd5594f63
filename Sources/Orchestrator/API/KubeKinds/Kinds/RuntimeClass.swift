import CommonKinds
import KubeAPI
import KubeSchema

/// A way of running containers, and what it means for pods. Source: Kubernetes, "Runtime Class".
struct RuntimeClassStrategy: ResourceStrategy {
  let allowsCreateOnUpdate: Bool = true
  let allowsUnconditionalUpdate = false

  func validate(_ object: Value) -> [FieldError] {
    let handler = object["handler"].string ?? ""
    var validation = PodValidation()
    validation.errors += Names.labelProblems(handler).map {
      .invalid(FieldPath("handler"), .string(handler), $0)
    }
    validation.validateResources(["limits": object["overhead"]["podFixed"]], FieldPath("overhead"))
    let (scheduling, path) = (object["scheduling"], FieldPath("scheduling"))
    validation.errors += MetadataValidation.validateLabels(
      scheduling["nodeSelector"], path.child("nodeSelector"))
    validation.validate(tolerations: scheduling["tolerations"], path.child("tolerations"))
    return validation.errors.all
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    validate(object) + SelectorValidation.validateImmutable(object["handler"], old["handler"], FieldPath("handler"))
  }
}

/// A way of running containers, read.
public struct RuntimeClassView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  /// What a runtime knows the way by.
  public var handler: String { object["handler"].string ?? "" }

  /// Completes a new pod of the class: with what it needs besides its containers, and with what keeps it on nodes that
  /// know the handler. Done twice it changes nothing more.
  ///
  /// - Returns: why the pod can't be of this class; nil where it is now.
  public func complete(_ pod: inout Value) -> String? {
    let overhead = object["overhead"]["podFixed"]
    if let refusal = Self.refusal(ofOverhead: pod["spec"]["overhead"], wanted: overhead) {
      return refusal
    }
    if !overhead.isNull { pod["spec"]["overhead"] = overhead }
    let scheduling = object["scheduling"]
    for label in scheduling["nodeSelector"].members {
      let own = pod["spec"]["nodeSelector"][label.key]
      if !own.isNull, own != label.value {
        let (wanted, found) = (label.value.string ?? "", own.string ?? "")
        return "conflict: runtimeClass.scheduling.nodeSelector[\(label.key)] = \(wanted); "
          + "pod.spec.nodeSelector[\(label.key)] = \(found)"
      }
      pod["spec"]["nodeSelector"][label.key] = label.value
    }
    for toleration in scheduling["tolerations"].elements
    where !pod["spec"]["tolerations"].elements.contains(toleration) {
      pod["spec"]["tolerations"].append(toleration)
    }
    return nil
  }

  /// Why a pod may not name an overhead: only its class gives one.
  ///
  /// - Parameter wanted: the class's; null where it has none, or the pod has no class.
  public static func refusal(ofOverhead given: Value, wanted: Value = .null) -> String? {
    if given.isNull { return nil }
    if wanted.isNull {
      return "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"
    }
    return ResourceAmounts(given) == ResourceAmounts(wanted)
      ? nil : "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
  }
}

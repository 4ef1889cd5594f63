import KubeAPI
import KubeSchema

/// A shortcut for pod status updates, the most frequent write in a cluster. They carry the pod's whole spec, which
/// needs no processing if it equals the stored spec.
enum PodStatusWrite {
  /// Runs a step on an object. For a pod's status with the old spec, the step sees an empty spec.
  static func skippingSpec<Failure>(
    of object: inout Value, from old: Value, _ resource: ResourceDefinition, subresource: String,
    step: (inout Value) throws(Failure) -> Void
  ) throws(Failure) {
    let spec = object["spec"]
    guard subresource == "status", resource.isPod, spec == old["spec"] else { return try step(&object) }
    object["spec"] = [:]
    defer { object["spec"] = spec }
    try step(&object)
  }
}

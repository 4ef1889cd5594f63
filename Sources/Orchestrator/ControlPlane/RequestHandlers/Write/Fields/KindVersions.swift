import KubeAPI
import KubeSchema

/// The other versions of a resource. A manager's fields are paths in the version in which it wrote, so its entry is
/// compared with the object in that version.
struct KindVersions: Sendable {
  enum Version {
    /// The version has the same field paths as the request's version.
    case alike
    case converted(ResourceDefinition)
    /// It is served no more. Its managers own nothing.
    case gone
  }

  let resource: ResourceDefinition
  let reader: ObjectReader

  /// - Parameter apiVersion: a version other than the request's.
  func version(_ apiVersion: String) -> Version {
    let isCustom = resource.structure != nil
    if isCustom, resource.storage.webhook == nil { return .alike }
    // A conversion would prune a stranded object.
    if resource.storage.versions?.isForStrandedObjects == true { return .alike }
    // Events are served in two groups.
    let other = reader.scheme().resources.first {
      $0.storagePrefix == resource.storagePrefix && $0.kind.apiVersion == apiVersion
    }
    if let other { return .converted(other) }
    // A CustomResourceDefinition may still list a version that it doesn't serve.
    return isCustom ? .alike : .gone
  }

  /// - Parameters:
  ///   - source: nil for the request's version. The same applies to `target`.
  func convert(
    _ object: Value, from source: ResourceDefinition? = nil, to target: ResourceDefinition?
  ) async throws(StatusError) -> Value {
    let (source, target) = (source ?? resource, target ?? resource)
    if object.isNull || source.kind == target.kind { return object }
    if target.storage.webhook != nil { return try await reader.converter.converted(object, to: target) }
    return target.storage.served(source.storage.stored(object))
  }
}

import KubeAPI
import KubeKinds
import KubeSchema

/// A value that kube-apiserver has stored, and the JSON that this server would have stored in its place.
///
/// The keys are the same. The values differ:
///
/// | kinds | kube-apiserver 1.34 stores |
/// |---|---|
/// | built-in | protobuf, some in the version of the release before |
/// | CustomResourceDefinition | JSON in `v1beta1`, which has another shape |
/// | APIService, custom resources | JSON |
///
/// kube-apiserver's JSON ends in a line feed, and ours never does. kube-apiserver reads our JSON as it is, so nothing
/// is rewritten for a switch in either direction.
enum ForeignRecord {
  struct Unreadable: Error, CustomStringConvertible {
    let description: String
  }

  /// Stored versions whose objects have the fields of the served one: by `apiVersion`, or by that and the kind.
  private static let successors = [
    "resource.k8s.io/v1beta2": "v1", "storage.k8s.io/v1beta1": "v1", "flowcontrol.apiserver.k8s.io/v1beta3": "v1",
    "networking.k8s.io/v1beta1 IPAddress": "v1", "networking.k8s.io/v1beta1 ServiceCIDR": "v1",
    "apiregistration.k8s.io/v1beta1": "v1", "admissionregistration.k8s.io/v1beta1 ValidatingAdmissionPolicy": "v1",
    "admissionregistration.k8s.io/v1beta1 ValidatingAdmissionPolicyBinding": "v1",
    "admissionregistration.k8s.io/v1alpha1 MutatingAdmissionPolicy": "v1beta1",
    "admissionregistration.k8s.io/v1alpha1 MutatingAdmissionPolicyBinding": "v1beta1",
    "admissionregistration.k8s.io/v1 MutatingAdmissionPolicy": "v1beta1",
    "admissionregistration.k8s.io/v1 MutatingAdmissionPolicyBinding": "v1beta1",
    "certificates.k8s.io/v1beta1 ClusterTrustBundle": "v1", "certificates.k8s.io/v1alpha1 ClusterTrustBundle": "v1",
    "certificates.k8s.io/v1beta1 PodCertificateRequest": "v1", "resource.k8s.io/v1alpha3 DeviceTaintRule": "v1",
    "storagemigration.k8s.io/v1beta1": "v1",
  ]

  static func isProtobuf(inKubernetes object: Value) -> Bool {
    guard let kind = GroupVersionKind(of: object), Scheme.builtIn.resource(for: kind) != nil else { return false }
    return kind.group != "apiextensions.k8s.io" && kind.group != "apiregistration.k8s.io"
  }

  static func isOne(_ value: [UInt8]) -> Bool {
    value.last == UInt8(ascii: "\n") || value.starts(with: ProtobufObject.magic)
  }

  /// - Throws: for bytes that are no object, and for a version that isn't known here.
  static func json(of value: [UInt8], at key: [UInt8]) throws -> [UInt8] {
    var object: Value
    if value.starts(with: ProtobufObject.magic) {
      object = try ProtobufObject.decode(value, readAs: served)
    } else if Scheme.builtIn.storage.isDeclared(String(decoding: key, as: UTF8.self)) {
      object = try Value(json: value)
    } else {
      return Array(value.dropLast())
    }
    if object["apiVersion"] == "apiextensions.k8s.io/v1beta1" { convertDefinition(&object) }
    let (apiVersion, name) = (object["apiVersion"].string ?? "", object["kind"].string ?? "")
    guard let version = GroupVersion(apiVersion: apiVersion),
      let resource = Scheme.builtIn.resource(for: served(GroupVersionKind(version, name)))
    else { throw Unreadable(description: "no kind \(quoted(name)) is registered for version \(quoted(apiVersion))") }
    object["apiVersion"] = Value(resource.kind.apiVersion)
    // Protobuf has no place for the kind of a claim's template.
    if name == "StatefulSet" { resource.strategy.applyDefaults(&object) }
    return resource.storage.stored(object).storedForm.json
  }

  private static func served(_ kind: GroupVersionKind) -> GroupVersionKind {
    guard let version = successors[kind.apiVersion] ?? successors["\(kind.apiVersion) \(kind.kind)"] else {
      return kind
    }
    return GroupVersionKind(group: kind.group, version: version, kind: kind.kind)
  }

  /// `v1beta1` says once, in the spec, what all versions of a definition have in common.
  private static func convertDefinition(_ definition: inout Value) {
    var spec = definition["spec"]
    let only = spec.remove("version") ?? .null
    var versions = spec["versions"].elements
    if versions.isEmpty { versions = [["name": only, "served": true, "storage": true]] }
    for name in ["validation", "subresources", "additionalPrinterColumns", "selectableFields"] {
      guard let shared = spec.remove(name), !shared.isNull else { continue }
      for index in versions.indices { versions[index][name == "validation" ? "schema" : name] = shared }
    }
    for index in versions.indices {
      for column in versions[index]["additionalPrinterColumns"].elements.indices {
        let path = versions[index]["additionalPrinterColumns"][column].remove("JSONPath")
        versions[index]["additionalPrinterColumns"][column]["jsonPath"] = path ?? .null
      }
    }
    spec["versions"] = .array(versions)
    let client = spec["conversion"].remove("webhookClientConfig")
    let reviews = spec["conversion"].remove("conversionReviewVersions")
    if let client {
      spec["conversion"]["webhook"] = ["clientConfig": client, "conversionReviewVersions": reviews ?? ["v1beta1"]]
    }
    // The default is true in `v1beta1`, and false in `v1`.
    spec["preserveUnknownFields"] = spec["preserveUnknownFields"] == false ? .null : true
    definition["spec"] = spec
    definition["apiVersion"] = "apiextensions.k8s.io/v1"
  }
}

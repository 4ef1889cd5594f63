import KubeAPI
import KubeKinds
import KubeSchema
import KubeYAML
import Primitives

/// The webhooks or the policies of one plugin's folder, checked and compiled.
///
/// They are not objects of the API: nobody can list, change or delete them, and they are in force from the first
/// request. So they may guard the admission kinds themselves, and may not depend on other objects: a webhook has a URL,
/// and a policy has no parameters. One bad document spoils the whole folder, since a part of it may allow too much.
///
/// Source: Kubernetes, "Manifest-Based Admission Control".
struct StaticManifests: Sendable {
  enum Plugin: String, CaseIterable, Sendable {
    case mutatingPolicy = "MutatingAdmissionPolicy"
    case mutatingWebhook = "MutatingAdmissionWebhook"
    case validatingPolicy = "ValidatingAdmissionPolicy"
    case validatingWebhook = "ValidatingAdmissionWebhook"

    var isWebhook: Bool { self == .mutatingWebhook || self == .validatingWebhook }

    /// The kinds that its folder may hold. The second is that of the bindings.
    fileprivate var kinds: [String] {
      switch self {
      case .mutatingWebhook: ["MutatingWebhookConfiguration"]
      case .validatingWebhook: ["ValidatingWebhookConfiguration"]
      case .mutatingPolicy, .validatingPolicy: [rawValue, rawValue + "Binding"]
      }
    }
  }

  /// Ends the name of every static object, and of no new object of the API.
  static let suffix: String = ".static.k8s.io"

  // Only the list of the folder's plugin has entries.
  private(set) var webhooks: [AdmissionWebhook] = []
  private(set) var validatingPolicies: [BoundPolicy<AdmissionPolicy>] = []
  private(set) var mutatingPolicies: [BoundPolicy<MutatingPolicy>] = []
  let hash: String

  init(_ folder: ManifestFolder, of plugin: Plugin) throws {
    hash = folder.hash
    var loader: Loader = Loader(plugin: plugin)
    for file in folder.files {
      do {
        for document in try YAML.documents(in: file.bytes, maximumBytes: ManifestFolder.Limits.bytes) {
          try loader.add(document.value, from: file.path)
        }
      } catch {
        throw ConfigurationError("error loading \(file.path)", cause: error)
      }
    }
    let objects: [Value] = loader.objects(of: plugin.kinds[0])
    if plugin.isWebhook {
      webhooks = objects.flatMap { $0["webhooks"].elements.map(AdmissionWebhook.init) }
      return
    }
    let (bindings, names): ([Value], Set<String>) = (
      loader.objects(of: plugin.kinds[1]), Set(objects.map { AnyObjectView($0).name })
    )
    for binding in bindings.map(PolicyBinding.init) where !names.contains(binding.policy) {
      throw ConfigurationError(
        "binding \(quoted(binding.name)) references policy \(quoted(binding.policy)) which does not exist in the "
          + "manifest directory")
    }
    if plugin == .validatingPolicy {
      validatingPolicies = BoundPolicy.all(bindings: bindings, policies: objects, compile: AdmissionPolicy.init)
    } else {
      mutatingPolicies = BoundPolicy.all(bindings: bindings, policies: objects, compile: MutatingPolicy.init)
    }
  }
}

/// Collects a folder's objects, with the defaults and the validation of a create.
private struct Loader {
  let plugin: StaticManifests.Plugin
  /// By kind and name.
  private var found: [String: [String: (object: Value, file: String)]] = [:]

  init(plugin: StaticManifests.Plugin) { self.plugin = plugin }

  /// In the order of their names.
  func objects(of kind: String) -> [Value] { (found[kind] ?? [:]).sorted { $0.key < $1.key }.map(\.value.object) }

  mutating func add(_ document: Value, from file: String) throws {
    let (kind, apiVersion): (String, String) = (document["kind"].string ?? "", document["apiVersion"].string ?? "")
    let list: ConfigurationField = ConfigurationField(value: document, path: "")
    if kind == "List", apiVersion == "v1" {
      try list.allow("apiVersion", "kind", "metadata", "items")
      for item in try list["items"].items() { try add(item.value, from: file) }
      return
    }
    let group: String = ResourceDefinition.webhookGroup
    guard apiVersion == "\(group)/v1", let own = plugin.kinds.first(where: { kind == $0 || kind == $0 + "List" }),
      let resource = Scheme.builtIn(at: .newest).resource(for: GroupVersionKind(group: group, version: "v1", kind: own))
    else {
      throw ConfigurationError(
        "unsupported resource type \(quoted("\(apiVersion), Kind=\(kind)")): the directory of \(plugin.rawValue) takes "
          + "\(plugin.kinds.joined(separator: " and ")) of \(group)/v1")
    }
    if kind == own { return try add(document, as: resource, from: file) }
    try list.allow("apiVersion", "kind", "metadata", "items")
    for item in try list["items"].items() { try add(item.value, as: resource, from: file) }
  }

  private mutating func add(_ document: Value, as resource: ResourceDefinition, from file: String) throws {
    var object: Value
    do throws(StatusError) {
      let decoded: Schema.Decoded = try resource.decode(document)
      guard decoded.unknownFields.isEmpty else {
        throw .strict(resource.kind, unknown: decoded.unknownFields, duplicates: [])
      }
      object = decoded.value
      resource.applyDefaults(&object)
      try resource.validate(object)
    } catch {
      throw ConfigurationError(error.message)
    }
    let (kind, name): (String, String) = (resource.kind.kind, AnyObjectView(object).name)
    guard name.hasSuffix(StaticManifests.suffix) else {
      throw ConfigurationError(
        "\(quoted(name)) in file \(quoted(file)) must have a name ending with \(quoted(StaticManifests.suffix))")
    }
    if let earlier = found[kind, default: [:]].updateValue((object, file), forKey: name) {
      throw ConfigurationError(
        "duplicate name \(quoted(name)) found in file \(quoted(file)) (previously seen in \(quoted(earlier.file)))")
    }
    if let problem = Self.dependency(of: object, kind, name, file) { throw ConfigurationError(problem) }
  }

  /// Why an object can't work without objects of the API; nil if it can.
  private static func dependency(of object: Value, _ kind: String, _ name: String, _ file: String) -> String? {
    if let webhook = object["webhooks"].elements.first(where: { !$0["clientConfig"]["service"].isNull }) {
      return "webhook \(quoted(webhook["name"].string ?? "")) in \(quoted(name)) (file \(quoted(file))): "
        + "clientConfig.service is not supported for static manifests; use clientConfig.url instead"
    }
    let spec: Value = object["spec"]
    if !spec["paramKind"].isNull {
      return "\(kind) \(quoted(name)): spec.paramKind is not supported for static manifests"
    }
    if let policy = spec["policyName"].string, !policy.hasSuffix(StaticManifests.suffix) {
      return
        "binding \(quoted(name)): spec.policyName \(quoted(policy)) must end with \(quoted(StaticManifests.suffix))"
    }
    return spec["paramRef"].isNull
      ? nil : "binding \(quoted(name)): spec.paramRef is not supported for static manifests"
  }
}

import KubeAPI
import KubeYAML
import Primitives

/// The file of `--admission-control-config-file`, with the files that its `path`s name. It is read once, at the start.
///
/// kube-apiserver skips the entries of plugins that it lacks or hasn't enabled, and a plugin's second entry. Each of
/// these may hold a restriction, so here an entry either takes effect or is refused.
///
/// Source: Kubernetes, "kube-apiserver Configuration (v1)".
package struct AdmissionConfiguration: Sendable {
  private static let serverVersion: String = "apiserver.config.k8s.io/v1"

  var podSecurity: PodSecuritySettings = PodSecuritySettings()
  var eventLimits: [EventRateLimit.Limit] = []
  /// Each plugin's `staticManifestsDir`.
  var folders: [StaticManifests.Plugin: String] = [:]
  /// Each webhook plugin's `kubeConfigFile`.
  var kubeconfigs: [StaticManifests.Plugin: String] = [:]
  /// The files that were read, by path.
  private(set) var documents: [String: [UInt8]] = [:]
  /// The folder that stands for `/` in every path, for an ``AdmissionCopy``. Empty for the machine's own files.
  private(set) var fileRoot: String = ""

  package init() {}

  /// - Parameter alwaysOn: the plugins that may be listed without a configuration; nil for all.
  package init(file path: String, below fileRoot: String = "", alwaysOn: [String]? = []) throws {
    self.fileRoot = fileRoot
    let root: ConfigurationField = try document(at: path)
    try root.expect("AdmissionConfiguration", Self.serverVersion, "apiserver.k8s.io/v1alpha1")
    try root.allow("apiVersion", "kind", "plugins")
    var seen: Set<String> = []
    for entry in try root["plugins"].items() {
      try entry.allow("name", "path", "configuration")
      let (name, file): (String, String) = (try entry["name"].requiredText(), try entry["path"].text())
      guard seen.insert(name).inserted else { throw entry["name"].error("\(name) is listed twice") }
      if file.isEmpty {
        if entry["configuration"].value.isNull, alwaysOn?.contains(name) != false { continue }
        try add(name, entry["configuration"])
        continue
      }
      guard entry["configuration"].value.isNull else { throw entry.error("give path or configuration, not both") }
      let resolved: String = ConfigurationField.path(file, besides: path)
      do {
        let settings: ConfigurationField = try document(at: resolved)
        try add(name, settings)
      } catch {
        throw ConfigurationError("\(entry["path"].path): \(resolved)", cause: error)
      }
    }
  }

  package var limitsEvents: Bool { !eventLimits.isEmpty }
  package var hasStaticManifests: Bool { !folders.isEmpty }

  private mutating func document(at path: String) throws -> ConfigurationField {
    let bytes: [UInt8] = try ConfigurationField.bytes(ofFile: fileRoot + path)
    documents[path] = bytes
    return ConfigurationField(value: try YAML.document(in: bytes), path: "")
  }

  private mutating func add(_ name: String, _ settings: ConfigurationField) throws {
    if let plugin = StaticManifests.Plugin(rawValue: name) { return try add(plugin, settings) }
    switch name {
    case "PodSecurity": podSecurity = try PodSecuritySettings(settings)
    case "EventRateLimit": eventLimits = try EventRateLimit.limits(in: settings)
    case "ResourceQuota":
      try settings.allow("apiVersion", "kind", "limitedResources")
      guard try settings["limitedResources"].items().isEmpty else {
        throw settings["limitedResources"].error("is not supported; a ValidatingAdmissionPolicy can restrict the same")
      }
    default: throw settings.error("configuring the plugin \(name) is not supported")
    }
  }

  private mutating func add(_ plugin: StaticManifests.Plugin, _ settings: ConfigurationField) throws {
    if plugin.isWebhook {
      let isOld: Bool = settings.value["apiVersion"] == "apiserver.config.k8s.io/v1alpha1"
      if !isOld || settings.value["kind"] != "WebhookAdmission" {
        try settings.expect("WebhookAdmissionConfiguration", Self.serverVersion)
      }
      try settings.allow("apiVersion", "kind", "kubeConfigFile", "staticManifestsDir")
    } else {
      try settings.expect(plugin.rawValue + "Configuration", Self.serverVersion)
      try settings.allow("apiVersion", "kind", "staticManifestsDir")
    }
    kubeconfigs[plugin] = try Self.absolutePath(settings["kubeConfigFile"])
    folders[plugin] = try Self.absolutePath(settings["staticManifestsDir"]).map { [fileRoot] in fileRoot + $0 }
  }

  /// Nil where the field is absent or empty.
  private static func absolutePath(_ field: ConfigurationField) throws -> String? {
    let path: String = try field.text()
    if path.isEmpty { return nil }
    guard path.hasPrefix("/") else {
      throw field.error("Invalid value: \(quoted(path)): must be an absolute file path")
    }
    return path
  }
}

extension ConfigurationField {
  /// Refuses a document of another kind. The message names the first of the API versions.
  func expect(_ kind: String, _ apiVersions: String...) throws(ConfigurationError) {
    guard value["kind"].string == kind, apiVersions.contains(value["apiVersion"].string ?? "") else {
      throw error("it must say `apiVersion: \(apiVersions[0])` and `kind: \(kind)`")
    }
  }

  /// The path that a name in a file stands for. A relative one starts at that file's folder.
  static func path(_ name: String, besides file: String) -> String {
    name.hasPrefix("/") ? name : (file.lastIndex(of: "/").map { String(file[...$0]) } ?? "") + name
  }
}

import Glibc
import KubeAPI
import KubeYAML
import Linux
import Primitives

/// Reads kubelet's `CredentialProviderConfig`.
public enum CredentialProviderFile {
  private static let versions: [String] = ["v1", "v1beta1", "v1alpha1"]

  /// - Parameters:
  ///   - path: a file, or a directory of `.json`, `.yaml` and `.yml` files.
  ///   - programs: the directory of the plug-ins.
  ///   - environment: the agent's, which plug-ins inherit.
  /// - Throws: ``ImageError`` that names the file and the key.
  public static func read(_ path: String, programs: String, environment: [String: String]) throws
    -> [CredentialProvider]
  {
    let names = Disk.names(in: path).filter { name in [".json", ".yaml", ".yml"].contains { name.hasSuffix($0) } }
    var providers: [CredentialProvider] = []
    for file in Disk.kind(path + "/.") == .directory ? names.map({ "\(path)/\($0)" }) : [path] {
      _ = try ConfigurationValue.read(file) { text, directory in
        let document = try YAML.document(in: Array(text.utf8), scalars: .text)
        let root = ConfigurationValue(value: document, directory: directory)
        try root.allow(["apiVersion", "kind", "providers"])
        _ = try choice(root["kind"], ["CredentialProviderConfig"])
        _ = try choice(root["apiVersion"], versions.map { "kubelet.config.k8s.io/" + $0 })
        for entry in root["providers"].elements {
          let next = try provider(entry, programs: programs, environment: environment)
          if providers.contains(where: { $0.name == next.name }) { throw entry["name"].fault("is a duplicate") }
          providers.append(next)
        }
      }
    }
    guard !providers.isEmpty else { throw ImageError(.configuration, "\(path) configures no credential provider") }
    return providers
  }

  private static func choice(_ value: ConfigurationValue, _ allowed: [String]) throws -> String {
    guard let text = try value.text(), allowed.contains(text) else {
      throw value.fault("must be \(allowed.joined(separator: " or "))")
    }
    return text
  }

  private static func provider(_ entry: ConfigurationValue, programs: String, environment: [String: String]) throws
    -> CredentialProvider
  {
    if entry.value.has("tokenAttributes") {
      throw entry["tokenAttributes"].fault("is not supported: plug-ins get no service account tokens")
    }
    try entry.allow(["name", "matchImages", "defaultCacheDuration", "apiVersion", "args", "env"])
    guard let name = try entry["name"].text(), !name.contains("/"), let path = Disk.realPath("\(programs)/\(name)"),
      Disk.kind(path) == .file, access(path, X_OK) == 0
    else { throw entry["name"].fault("must be the name of an executable in \(programs)") }
    let patterns = try entry["matchImages"].elements.compactMap { try $0.text() }
    guard !patterns.isEmpty else { throw entry["matchImages"].fault("must list at least one pattern") }
    guard let duration = try entry["defaultCacheDuration"].text().flatMap({ GoDuration.parse($0) }), duration >= .zero
    else { throw entry["defaultCacheDuration"].fault("must be a duration such as \"10m\"") }
    var environment = environment
    for variable in entry["env"].elements {
      try variable.allow(["name", "value"])
      guard let key = try variable["name"].text() else { throw variable["name"].fault("is required") }
      environment[key] = try variable["value"].text() ?? ""
    }
    var program = ChildProcess("\(programs)/\(name)", try entry["args"].elements.map { try $0.text() ?? "" })
    program.environment = environment.map { "\($0.key)=\($0.value)" }
    return CredentialProvider(
      name: name, program: program, patterns: patterns, defaultCacheDuration: duration,
      apiVersion: try choice(entry["apiVersion"], versions.map { "credentialprovider.kubelet.k8s.io/" + $0 }))
  }
}

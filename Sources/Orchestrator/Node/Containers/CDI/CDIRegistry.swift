import Glibc
import KubeAPI
import KubeYAML
import Linux

/// The devices that vendors describe in files of the Container Device Interface.
///
/// The files are read for each container that names a device, so there is no cache to go stale. A broken file fails
/// only containers whose device no other file has. Source: CNCF, "Container Device Interface Specification".
struct CDIRegistry {
  enum Limits {
    /// The maximum number of specification files read from one directory.
    static let files: Int = 1_024
    static let fileBytes: Int = 4 << 20
    /// For a hook without a timeout of its own.
    static let hookSeconds: Int = 60
  }

  /// A later directory overrides an earlier one.
  static let directories: [String] = ["/etc/cdi", "/var/run/cdi"]

  private struct Definition {
    let file: String
    /// Applied once, however many devices of the file a container has.
    let commonEdits: Value
    let edits: Value
  }

  /// By qualified name. More than one is a conflict.
  private var definitions: [String: [Definition]] = [:]
  /// Why files were skipped.
  private var problems: [String] = []

  /// An OCI configuration with the container's CDI devices.
  static func inject(
    _ configuration: ContainerConfiguration, into bundle: Value, directories: [String] = directories
  ) throws -> Value {
    // Device plug-ins that predate the CDI devices field name their devices in annotations.
    let annotated = configuration.annotations.sorted(by: <).filter { $0.key.hasPrefix("cdi.k8s.io/") }
    let names = configuration.cdiDevices + annotated.flatMap { $0.value.split(separator: ",").map(String.init) }
    return names.isEmpty ? bundle : try CDIRegistry(directories).inject(names, into: bundle)
  }

  init(_ directories: [String]) {
    for directory in directories {
      var found: [String: [Definition]] = [:]
      let names = Disk.names(in: directory).filter { $0.hasSuffix(".json") || $0.hasSuffix(".yaml") }
      for file in names.sorted().prefix(Limits.files).map({ "\(directory)/\($0)" }) where Disk.type(file) == S_IFREG {
        do {
          let specification = try Self.read(file)
          for device in specification["devices"].elements {
            // YAML takes an unquoted index for a number.
            let name = device["name"].string ?? device["name"].integer.map { "\($0)" } ?? ""
            found["\(specification["kind"].string ?? "")=\(name)", default: []].append(
              Definition(file: file, commonEdits: specification["containerEdits"], edits: device["containerEdits"]))
          }
        } catch {
          problems.append("\(file): \((error as? YAML.Failure)?.message ?? "\(error)")")
        }
      }
      definitions.merge(found) { $1 }
    }
  }

  private static func read(_ file: String) throws -> Value {
    let bytes = try Disk.read(file, limit: Limits.fileBytes)
    let specification = try (try? Value(json: bytes)) ?? YAML.parse(bytes)
    guard let version = specification["cdiVersion"].string, ["0.", "1."].contains(where: version.hasPrefix) else {
      throw PreparationError("cdiVersion must be 0.x or 1.x")
    }
    guard specification["kind"].string?.contains("/") == true else {
      throw PreparationError("kind must be VENDOR/CLASS")
    }
    return specification
  }

  func inject(_ names: [String], into bundle: Value) throws -> Value {
    func failure(_ text: String) -> RuntimeError { RuntimeError(.system, "CDI device injection failed: \(text)") }
    var editor = CDIEditor(bundle: bundle)
    var (devices, files) = (Set<String>(), Set<String>())
    for name in names where devices.insert(name).inserted {
      guard let found = definitions[name], let definition = found.first else {
        throw failure((["unresolvable CDI devices \(name)"] + problems.prefix(3)).joined(separator: "; "))
      }
      guard found.count == 1 else { throw failure("\(name) is defined in both \(found[0].file) and \(found[1].file)") }
      do {
        if files.insert(definition.file).inserted { try editor.apply(definition.commonEdits) }
        try editor.apply(definition.edits)
      } catch {
        throw failure("\(name) in \(definition.file): \(error)")
      }
    }
    return editor.bundle
  }
}

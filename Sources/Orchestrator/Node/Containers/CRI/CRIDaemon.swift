import CRIProto
import KubeAPI

/// The status and configuration that a CRI daemon reports. Pure.
///
/// CRI has no fields for the directories of network plug-ins, and containerd 1 none for the cgroup driver. These come
/// from the configuration that containerd adds to a verbose status.
struct CRIDaemon: Sendable {
  let status: CRIStatus
  let imageDirectory: String
  let usesSystemd: Bool
  private let configuration: Value

  /// - Parameter usesSystemd: the answer to `RuntimeConfig`, if there was one.
  init(_ status: CRIStatus, usesSystemd: Bool? = nil, imageDirectory: String = "") {
    self.status = status
    self.imageDirectory = imageDirectory
    configuration = status.info.json("config")
    let runtimes = configuration["containerd"]
    let standard = runtimes["runtimes"][runtimes["defaultRuntimeName"].string ?? ""]
    self.usesSystemd = usesSystemd ?? (standard["options"]["SystemdCgroup"] == true)
  }

  var sandboxImage: String? { configuration["sandboxImage"].string }
  var networkDirectory: String { configuration["cni"]["confDir"].string ?? "/etc/cni/net.d" }
  var needsLoopbackPlugin: Bool { configuration.has("cni") && configuration["cni"]["useInternalLoopback"] != true }

  /// Never empty.
  var pluginDirectories: [String] {
    let cni = configuration["cni"]
    let listed = (cni["binDirs"].strings + [cni["binDir"].string ?? ""]).filter { !$0.isEmpty }
    return listed.isEmpty ? ["/opt/cni/bin"] : listed
  }

  /// The name of the network that pods get; nil if the daemon doesn't report it.
  var networkName: String? {
    status.info.json("cniconfig")["Networks"].elements.first { $0["IFName"] == "eth0" }?["Config"]["Name"].string
  }

  /// Why `RuntimeReady` or `NetworkReady` is false.
  func problem(_ type: String) -> String? {
    let condition = status.conditions.items.first { $0.type == type } ?? .init()
    return condition.status ? nil : condition.message.isEmpty ? "\(type)=false" : condition.message
  }

  /// Members of the Node's status.
  var features: Value {
    let handlers: [Value] = status.handlers.sorted { $0.name < $1.name }.map {
      let users = Value($0.features.userNamespaces)
      return ["name": Value($0.name), "features": ["recursiveReadOnlyMounts": true, "userNamespaces": users]]
    }
    let hasGroupsPolicy = Value(status.supplementalGroupsPolicy.value != 0)
    return ["features": ["supplementalGroupsPolicy": hasGroupsPolicy], "runtimeHandlers": .array(handlers)]
  }

  // A daemon skips fields that are newer than itself. The pod would then run with less confinement than it asks for.

  func check(_ sandbox: SandboxConfiguration) throws {
    let handler = status.handlers.first { $0.name == sandbox.runtimeHandler }
    if sandbox.userNamespace != nil, handler?.features.userNamespaces != true {
      throw Self.lacks("user namespaces (hostUsers: false)", "containerd 2.0 with runc 1.2 or crun 1.9")
    }
  }

  func check(_ container: ContainerConfiguration) throws {
    if !container.security.joinsGroupsOfImage, status.supplementalGroupsPolicy.value == 0 {
      throw Self.lacks("supplementalGroupsPolicy: Strict", "containerd 2.0")
    }
    // containerd 1.6 has neither CDI nor its setting, and from 2.4 on CDI is always on. Version 2 has the groups
    // policy.
    let hasCDI: Bool = configuration["enableCDI"].bool ?? (status.supplementalGroupsPolicy.value != 0)
    if !container.cdiDevices.isEmpty, configuration.has("containerd"), !hasCDI {
      throw Self.lacks("CDI devices", "containerd 1.7 with enable_cdi")
    }
  }

  private static func lacks(_ feature: String, _ least: String) -> RuntimeError {
    RuntimeError(.invalidConfiguration, "the container runtime does not support \(feature): that needs \(least)")
  }
}

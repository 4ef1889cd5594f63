import KubeAPI

/// One line of the Pod Security Standards. Source: Kubernetes, "Pod Security Standards", as of 1.36.
///
/// Kubernetes lets pods that say that they are for Windows do without some of it. Nodes here are never of Windows, and
/// run such pods as any others.
struct PodSecurityCheck: Sendable {
  /// Where it counts: `restricted` has all of `baseline`, but some of it in a stricter form.
  let levels: Set<PodSecurityLevel>
  /// The minor version of Kubernetes that brought it.
  var since = 0
  /// The minor version that replaced this check with another.
  var until: Int = .max
  /// The level that doesn't ask this of a pod with its own user namespace, whose root is nobody on the node.
  var waivedForOwnUsers: PodSecurityLevel?
  /// Says what is wrong with a pod: a reason, and in parentheses who does it.
  let judge: @Sendable (PodSecuritySubject) -> String?

  private static let both: Set<PodSecurityLevel> = [.baseline, .restricted]

  /// In the order in which refusals name them.
  static let all = [
    PodSecurityCheck(levels: both, judge: { appArmorProfile($0) }),
    PodSecurityCheck(levels: [.baseline], judge: { addedCapabilities($0) }),
    PodSecurityCheck(levels: [.restricted], until: 22, judge: { addedCapabilities($0) }),
    PodSecurityCheck(levels: both, judge: { hostNamespaces($0) }),
    PodSecurityCheck(levels: [.baseline], judge: { hostPathVolumes($0) }),
    PodSecurityCheck(levels: both, judge: { hostPorts($0) }),
    PodSecurityCheck(levels: both, since: 34, judge: { handlerHosts($0) }),
    PodSecurityCheck(levels: both, judge: { privileged($0) }),
    PodSecurityCheck(levels: both, waivedForOwnUsers: .baseline, judge: { procMount($0) }),
    PodSecurityCheck(levels: both, judge: { seLinuxOptions($0) }),
    PodSecurityCheck(levels: both, until: 19, judge: { seccompAnnotations($0) }),
    PodSecurityCheck(levels: [.baseline], since: 19, judge: { seccompProfile($0) }),
    PodSecurityCheck(levels: both, judge: { sysctls($0) }),
    PodSecurityCheck(levels: both, judge: { windowsHostProcess($0) }),
    PodSecurityCheck(levels: [.restricted], since: 8, judge: { allowPrivilegeEscalation($0) }),
    PodSecurityCheck(levels: [.restricted], since: 22, judge: { capabilities($0) }),
    PodSecurityCheck(levels: [.restricted], judge: { volumeTypes($0) }),
    PodSecurityCheck(levels: [.restricted], waivedForOwnUsers: .restricted, judge: { runAsNonRoot($0) }),
    PodSecurityCheck(levels: [.restricted], since: 23, waivedForOwnUsers: .restricted, judge: { runAsUser($0) }),
    PodSecurityCheck(levels: [.restricted], since: 19, judge: { requiredSeccompProfile($0) }),
  ]

  private typealias Subject = PodSecuritySubject
  private typealias Setters = PodSecuritySubject.Setters

  // MARK: Baseline

  private static let profileTypes: Set<String> = ["RuntimeDefault", "Localhost"]

  private static func isForbidden(_ profile: Value) -> Bool {
    !profileTypes.contains(profile["type"].string ?? "")
  }

  private static func types(of values: [Value]) -> [String] {
    Set(values.map { $0["type"].string ?? "" }).sorted()
  }

  /// By the field, and by the annotations that came before it.
  private static func appArmorProfile(_ pod: Subject) -> String? {
    let setters = pod.setters(of: "appArmorProfile", where: isForbidden)
    let annotations = pod.annotations.members.filter { annotation in
      let profile = annotation.value.string ?? ""
      return annotation.key.hasPrefix("container.apparmor.security.beta.kubernetes.io/")
        && !profile.isEmpty && profile != "runtime/default" && !profile.hasPrefix("localhost/")
    }.map { "\($0.key)=\(quoted($0.value.string ?? ""))" }.sorted()
    let values = types(of: setters.values) + annotations
    if values.isEmpty { return nil }
    let all = setters.texts + (annotations.isEmpty ? [] : [Subject.plural("annotation", annotations.count)])
    return "\(Subject.plural("forbidden AppArmor profile", values.count)) "
      + "(\(all.joined(separator: " and ")) must not set AppArmor profile type to \(Subject.list(values)))"
  }

  private static let usualCapabilities: Set<String> = [
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
  ]

  private static func addedCapabilities(_ pod: Subject) -> String? {
    additions(to: pod, besides: usualCapabilities).map { "non-default capabilities (\($0))" }
  }

  private static func additions(to pod: Subject, besides allowed: Set<String>) -> String? {
    var forbidden: Set<String> = []
    let containers = pod.containers { context in
      // Swift's strings take the Kelvin sign for a K, so the names are compared by their bytes.
      let added = context["capabilities"]["add"].strings.filter { name in
        !allowed.contains { $0.utf8.elementsEqual(name.utf8) }
      }
      forbidden.formUnion(added)
      return !added.isEmpty
    }
    if containers.isEmpty { return nil }
    return "\(Setters.text(containers)) must not include \(Subject.list(forbidden.sorted())) "
      + "in securityContext.capabilities.add"
  }

  private static func hostNamespaces(_ pod: Subject) -> String? {
    let shared = ["hostNetwork", "hostPID", "hostIPC"].filter { pod.spec[$0] == true }
    if shared.isEmpty { return nil }
    return "host namespaces (\(shared.map { "\($0)=true" }.joined(separator: ", ")))"
  }

  private static func hostPathVolumes(_ pod: Subject) -> String? {
    let volumes = pod.spec["volumes"].elements.filter { !$0["hostPath"].isNull }.compactMap { $0["name"].string }
    if volumes.isEmpty { return nil }
    return "hostPath volumes (\(Subject.plural("volume", volumes.count)) \(Subject.list(volumes)))"
  }

  private static func hostPorts(_ pod: Subject) -> String? {
    func ports(_ container: Value) -> [String] {
      container["ports"].elements.compactMap { $0["hostPort"].integer }.filter { $0 != 0 }.map { String($0) }
    }
    let containers = pod.containers.filter { !ports($0).isEmpty }
    if containers.isEmpty { return nil }
    let used = Set(containers.flatMap(ports)).sorted()
    return "hostPort (\(Setters.text(containers.map { $0["name"].string ?? "" })) "
      + "\(containers.count == 1 ? "uses" : "use") \(Subject.plural("hostPort", used.count)) "
      + "\(used.joined(separator: ", ")))"
  }

  /// A probe or hook with a host makes the node send requests wherever the pod says.
  private static func handlerHosts(_ pod: Subject) -> String? {
    func hosts(_ container: Value) -> [String] {
      let probes = ["livenessProbe", "readinessProbe", "startupProbe"].map { container[$0] }
      return (probes + container["lifecycle"].members.map(\.value))
        .flatMap { [$0["httpGet"]["host"], $0["tcpSocket"]["host"]] }.compactMap(\.string).filter { !$0.isEmpty }
    }
    let containers = pod.containers.filter { !hosts($0).isEmpty }
    if containers.isEmpty { return nil }
    let used = Set(containers.flatMap(hosts)).sorted()
    return "probe or lifecycle host (\(Setters.text(containers.map { $0["name"].string ?? "" })) "
      + "\(containers.count == 1 ? "uses" : "use") \(Subject.plural("probe or lifecycle host", used.count)) "
      + "\(Subject.list(used)))"
  }

  private static func privileged(_ pod: Subject) -> String? {
    let containers = pod.containers { $0["privileged"] == true }
    if containers.isEmpty { return nil }
    return "privileged (\(Setters.text(containers)) must not set securityContext.privileged=true)"
  }

  private static func procMount(_ pod: Subject) -> String? {
    let setters = pod.setters(of: "procMount") { $0 != "Default" }
    if setters.isEmpty { return nil }
    let values = Set(setters.values.compactMap(\.string)).sorted()
    return "procMount (\(setters.description) must not set securityContext.procMount to \(Subject.list(values)))"
  }

  /// The allowed types, each with the minor version that first allowed it.
  private static let seLinuxTypes: [String: Int] = [
    "": 0, "container_t": 0, "container_init_t": 0, "container_kvm_t": 0, "container_engine_t": 31,
  ]

  private static func seLinuxOptions(_ pod: Subject) -> String? {
    func isTypeBad(_ options: Value) -> Bool { seLinuxTypes[options["type"].string ?? "", default: .max] > pod.minor }
    let setters = pod.setters(of: "seLinuxOptions") {
      isTypeBad($0) || !$0["user"].isEmpty || !$0["role"].isEmpty
    }
    if setters.isEmpty { return nil }
    let types = types(of: setters.values.filter(isTypeBad))
    var problems = types.isEmpty ? [] : ["\(Subject.plural("type", types.count)) \(Subject.list(types))"]
    for name in ["user", "role"] where setters.values.contains(where: { !$0[name].isEmpty }) {
      problems.append("\(name) may not be set")
    }
    return "seLinuxOptions (\(setters.description) set forbidden securityContext.seLinuxOptions: "
      + "\(problems.joined(separator: "; ")))"
  }

  private static func seccompProfile(_ pod: Subject) -> String? {
    let setters = pod.setters(of: "seccompProfile", where: isForbidden)
    if setters.isEmpty { return nil }
    return "seccompProfile (\(setters.description) must not set securityContext.seccompProfile.type to "
      + "\(Subject.list(types(of: setters.values))))"
  }

  private static func seccompAnnotations(_ pod: Subject) -> String? {
    let domain: String = "seccomp.security.alpha.kubernetes.io"
    let keys: [String] = pod.containers.map { "container.\(domain)/\($0["name"].string ?? "")" } + ["\(domain)/pod"]
    let found: [String] = keys.sorted().compactMap { key in
      guard let profile = pod.annotations[key].string, !["runtime/default", "docker/default"].contains(profile),
        !profile.hasPrefix("localhost/")
      else { return nil }
      return "\(key)=\(quoted(profile))"
    }
    if found.isEmpty { return nil }
    return "seccompProfile (forbidden \(Subject.plural("annotation", found.count)) \(found.joined(separator: ", ")))"
  }

  /// The minor version that first allowed a sysctl.
  private static func firstVersion(ofSysctl name: String) -> Int {
    if name == "net.ipv4.tcp_rmem" || name == "net.ipv4.tcp_wmem" { return 32 }
    if SysctlName.tcpTuning.contains(name) { return Feature.tcpTuningSafeSysctls.since.minor }
    guard SysctlName.safe.contains(name) else { return .max }
    if name.hasPrefix("net.ipv4.tcp_keepalive_") || name == "net.ipv4.tcp_fin_timeout" { return 29 }
    return name == "net.ipv4.ip_local_reserved_ports" ? 27 : 0
  }

  private static func sysctls(_ pod: Subject) -> String? {
    let names = pod.spec["securityContext"]["sysctls"].elements.map { $0["name"].string ?? "" }
      .filter { firstVersion(ofSysctl: $0) > pod.minor }
    return names.isEmpty ? nil : "forbidden sysctls (\(names.joined(separator: ", ")))"
  }

  private static func windowsHostProcess(_ pod: Subject) -> String? {
    let setters = pod.setters(of: "windowsOptions") { $0["hostProcess"] == true }
    if setters.isEmpty { return nil }
    return "hostProcess (\(setters.description) must not set securityContext.windowsOptions.hostProcess=true)"
  }

  // MARK: Restricted

  private static func allowPrivilegeEscalation(_ pod: Subject) -> String? {
    let containers = pod.containers { $0["allowPrivilegeEscalation"] != false }
    if containers.isEmpty { return nil }
    return "allowPrivilegeEscalation != false "
      + "(\(Setters.text(containers)) must set securityContext.allowPrivilegeEscalation=false)"
  }

  private static func capabilities(_ pod: Subject) -> String? {
    let keeping = pod.containers { !$0["capabilities"]["drop"].strings.contains("ALL") }
    let problems = [
      keeping.isEmpty ? nil : "\(Setters.text(keeping)) must set securityContext.capabilities.drop=[\"ALL\"]",
      additions(to: pod, besides: ["NET_BIND_SERVICE"]),
    ].compactMap { $0 }
    return problems.isEmpty ? nil : "unrestricted capabilities (\(problems.joined(separator: "; ")))"
  }

  private static let usualVolumes: Set<String> = [
    "configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "image", "persistentVolumeClaim", "projected",
    "secret",
  ]

  private static func volumeTypes(_ pod: Subject) -> String? {
    var types: Set<String> = []
    let volumes = pod.spec["volumes"].elements.filter { volume in
      let sources = Set(volume.members.map(\.key)).subtracting(["name"])
      let others = sources.isEmpty ? ["unknown"] : sources.subtracting(usualVolumes)
      types.formUnion(others)
      return !others.isEmpty
    }.map { $0["name"].string ?? "" }
    if volumes.isEmpty { return nil }
    return "restricted volume types (\(Subject.plural("volume", volumes.count)) \(Subject.list(volumes)) "
      + "\(volumes.count == 1 ? "uses" : "use") \(Subject.plural("restricted volume type", types.count)) "
      + "\(Subject.list(types.sorted())))"
  }

  private static func runAsNonRoot(_ pod: Subject) -> String? {
    let reason = "runAsNonRoot != true"
    let setters = pod.setters(of: "runAsNonRoot") { $0 == false }
    if !setters.isEmpty {
      return "\(reason) (\(setters.description) must not set securityContext.runAsNonRoot=false)"
    }
    guard let open = openContainers(pod, "runAsNonRoot") else { return nil }
    return "\(reason) (pod or \(open) must set securityContext.runAsNonRoot=true)"
  }

  /// The containers for which nobody sets a field, neither they nor the pod.
  private static func openContainers(_ pod: Subject, _ field: String) -> String? {
    guard pod.spec["securityContext"][field].isNull else { return nil }
    let containers = pod.containers { $0[field].isNull }
    return containers.isEmpty ? nil : Setters.text(containers)
  }

  private static func runAsUser(_ pod: Subject) -> String? {
    let setters = pod.setters(of: "runAsUser") { $0 == 0 }
    return setters.isEmpty ? nil : "runAsUser=0 (\(setters.description) must not set runAsUser=0)"
  }

  private static func requiredSeccompProfile(_ pod: Subject) -> String? {
    if let violation = seccompProfile(pod) { return violation }
    guard let open = openContainers(pod, "seccompProfile") else { return nil }
    return "seccompProfile (pod or \(open) must set securityContext.seccompProfile.type to \"RuntimeDefault\" "
      + "or \"Localhost\")"
  }
}

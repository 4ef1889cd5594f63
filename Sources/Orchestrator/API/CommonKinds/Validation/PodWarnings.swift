import KubeAPI

/// Tells the authors of pods what is valid and yet hardly what they mean: names that mean nothing any more, and
/// settings of which one hides the other.
///
/// Source: Kubernetes, "Warning: Helpful Warnings Ahead", and the texts that kube-apiserver has for pods.
public struct PodWarnings {
  /// Labels of nodes that have other names by now.
  static let oldLabels: [String: (since: String, instead: String)] = [
    "beta.kubernetes.io/arch": (since: "v1.14", instead: "kubernetes.io/arch"),
    "beta.kubernetes.io/os": (since: "v1.14", instead: "kubernetes.io/os"),
    "beta.kubernetes.io/instance-type": (since: "v1.17", instead: "node.kubernetes.io/instance-type"),
    "failure-domain.beta.kubernetes.io/region": (since: "v1.17", instead: "topology.kubernetes.io/region"),
    "failure-domain.beta.kubernetes.io/zone": (since: "v1.17", instead: "topology.kubernetes.io/zone"),
  ]

  /// Sources of volumes that no node mounts any more, with the minor versions that deprecated and removed them.
  private static let oldVolumes = [
    "cephfs": (28, 31), "flocker": (22, 25), "glusterfs": (25, 26), "photonPersistentDisk": (11, 16),
    "quobyte": (22, 25),
    "rbd": (28, 31), "scaleIO": (16, 22), "storageos": (22, 25),
  ]

  /// Annotations that fields have replaced, by the whole key or by what stands before a container's name.
  private static let oldAnnotations = [
    "scheduler.alpha.kubernetes.io/critical-pod": ("non-functional in v1.16+", "priorityClassName"),
    "security.alpha.kubernetes.io/sysctls": ("non-functional in v1.11+", "sysctls"),
    "security.alpha.kubernetes.io/unsafe-sysctls": ("non-functional in v1.11+", "sysctls"),
    "seccomp.security.alpha.kubernetes.io/pod": ("non-functional in v1.27+", "seccompProfile"),
    "container.seccomp.security.alpha.kubernetes.io": ("non-functional in v1.27+", "seccompProfile"),
    "container.apparmor.security.beta.kubernetes.io": ("deprecated since v1.30", "appArmorProfile"),
  ]

  enum Limits {
    /// More would not fit into an answer's header.
    static let texts = 100
    /// How many earlier ports or files each one is compared with.
    static let comparisons = 100
  }

  private(set) var texts: [String] = []

  /// - Parameter path: of the template in the object that has it; the root for a pod itself.
  public static func about(_ pod: Value, at path: FieldPath = .root) -> [String] {
    var warnings = PodWarnings()
    let spec = pod["spec"]
    let specPath = path.child("spec")
    warnings.checkNodes(spec, specPath)
    warnings.checkNeighbours(spec["affinity"], specPath.child("affinity"))
    warnings.checkAnnotations(pod["metadata"]["annotations"], path.child("metadata", "annotations"))
    for (index, volume) in spec["volumes"].elements.enumerated() {
      let path = specPath.child("volumes").index(index)
      warnings.checkSources(of: volume, path)
      warnings.checkFiles(of: volume)
      warnings.checkSize(
        of: volume["ephemeral"]["volumeClaimTemplate"]["spec"], path.child("ephemeral.volumeClaimTemplate.spec"))
    }
    warnings.checkRepetition(of: "ip", in: spec["hostAliases"], specPath.child("hostAliases"))
    warnings.checkRepetition(of: "name", in: spec["imagePullSecrets"], specPath.child("imagePullSecrets"))
    for (index, secret) in spec["imagePullSecrets"].elements.enumerated() where secret["name"].isEmpty {
      warnings.add(specPath.child("imagePullSecrets").index(index).child("name"), "invalid empty name \"\"")
    }
    for list in ["initContainers", "containers"] {
      for (index, container) in spec[list].elements.enumerated() {
        warnings.checkContainer(container, specPath.child(list).index(index))
      }
    }
    warnings.checkPorts(spec, specPath)
    if let seconds = spec["terminationGracePeriodSeconds"].integer, seconds < 0 {
      warnings.add(
        specPath.child("terminationGracePeriodSeconds"),
        "must be >= 0; negative values are invalid and will be treated as 1")
    }
    return warnings.texts
  }

  mutating func add(_ path: FieldPath, _ text: String) { add("\(path): \(text)") }

  mutating func add(_ text: String) {
    if texts.count < Limits.texts { texts.append(text.abbreviated(to: FieldErrors.Limits.detailBytes)) }
  }

  private mutating func checkAnnotations(_ annotations: Value, _ path: FieldPath) {
    for annotation in annotations.members where annotation.key.contains("a.kubernetes.io/") {
      let key = annotation.key
      guard let (state, field) = Self.oldAnnotations[key] ?? Self.oldAnnotations[String(key.prefix { $0 != "/" })]
      else { continue }
      add(path.key(key), "\(state); use the \(quoted(field)) field instead")
    }
  }

  // MARK: Volumes

  /// - Parameter volume: of a pod, or a PersistentVolume's specification.
  mutating func checkSources(of volume: Value, _ path: FieldPath) {
    for source in volume.members {
      if source.key == "gitRepo" {
        add(path.child(source.key), "deprecated in v1.11, and disabled by default in v1.33+")
      }
      guard let (since, until) = Self.oldVolumes[source.key] else { continue }
      add(
        path.child(source.key == "storageos" ? "storageOS" : source.key),
        "deprecated in v1.\(since), non-functional in v1.\(until)+")
    }
  }

  /// - Parameter claim: a claim's specification.
  mutating func checkSize(of claim: Value, _ path: FieldPath) {
    for list in claim["resources"].members {
      checkBytes(list.value["storage"], path.child("resources", list.key).key("storage"))
    }
  }

  private mutating func checkBytes(_ amount: Value, _ path: FieldPath) {
    guard let amount = amount.quantity, !amount.isWhole else { return }
    add(path, "fractional byte value \(quoted(amount.description)) is invalid, must be an integer")
  }

  /// Files of one volume of which one is the other, or lies below it.
  private mutating func checkFiles(of volume: Value) {
    let isProjected = volume.has("projected")
    var name: String { "volume \(quoted(volume["name"].string ?? ""))" }
    func title(_ source: Value.Object.Member) -> String {
      let object = source.value["name"].string ?? source.value["secretName"].string
      return source.key.prefix(1).uppercased() + source.key.dropFirst() + (object.map { " " + quoted($0) } ?? "")
    }
    func isWithin(_ inner: String, _ outer: String) -> Bool {
      inner.utf8.starts(with: outer.utf8) && (inner.utf8.dropFirst(outer.utf8.count).first ?? 0x2f) == 0x2f
    }
    var files: [(path: String, source: Value.Object.Member)] = []
    for entry in isProjected ? volume["projected"]["sources"].elements : [volume] {
      if entry.isEmpty { add("\(name) (Projected) has no sources provided") }
      for source in entry.members {
        for item in source.key == "serviceAccountToken" ? [source.value] : source.value["items"].elements {
          guard let path = item["path"].string else { continue }
          for other in files where isWithin(path, other.path) || isWithin(other.path, path) {
            add(
              isProjected
                ? "\(name) (Projected): overlapping paths: \(quoted(path)) (\(title(source))) with "
                  + "\(quoted(other.path)) (\(title(other.source)))"
                : "\(name) (\(title(source))): overlapping paths: \(quoted(path)) with \(quoted(other.path))")
          }
          if files.count < Limits.comparisons { files.append((path, source)) }
        }
      }
    }
  }

  // MARK: Ports

  /// The containers of a pod share their ports, and the names of these.
  private mutating func checkPorts(_ spec: Value, _ path: FieldPath) {
    var known: [(port: Value, path: FieldPath)] = []
    var repeatedNames: [String] = []
    for list in ["initContainers", "containers"] {
      for (index, container) in spec[list].elements.enumerated() {
        for (position, port) in container["ports"].elements.enumerated() {
          let path = path.child(list).index(index).child("ports").index(position)
          if let address = port["hostIP"].string, port["hostPort"].isNull {
            add(
              path,
              "hostIP set without hostPort: {Name:\(port["name"].string ?? "") HostPort:0 ContainerPort:"
                + "\(port["containerPort"]) Protocol:\(port["protocol"].string ?? "") HostIP:\(address)}")
          }
          for other in known {
            if let clash = Self.clash(port, other.port) { add(path, "\(clash) port definition with \(other.path)") }
          }
          if let name = port["name"].string, let first = known.first(where: { $0.port["name"] == port["name"] }) {
            repeatedNames.append(
              "\(path): duplicate port name \(quoted(name)) with \(first.path), services and probes that select ports "
                + "by name will use \(first.path)")
          }
          if known.count < Limits.comparisons { known.append((port, path)) }
        }
      }
    }
    for text in repeatedNames { add(text) }
  }

  private static func clash(_ port: Value, _ other: Value) -> String? {
    guard port["containerPort"] == other["containerPort"], port["protocol"] == other["protocol"] else { return nil }
    let isSamePort = port["hostPort"] == other["hostPort"]
    if isSamePort, port["hostIP"] == other["hostIP"] { return "duplicate" }
    if port["hostPort"].isNull || other["hostPort"].isNull { return "overlapping" }
    if isSamePort, port["hostIP"].isNull || other["hostIP"].isNull { return "dangerously ambiguous" }
    return nil
  }

  // MARK: Places

  static func replacement(of label: String) -> String? {
    if label == "node-role.kubernetes.io/master" { return "use \"node-role.kubernetes.io/control-plane\" instead" }
    return oldLabels[label].map { "deprecated since \($0.since); use \(quoted($0.instead)) instead" }
  }

  private mutating func checkNodes(_ spec: Value, _ path: FieldPath) {
    for label in spec["nodeSelector"].members {
      if let text = Self.replacement(of: label.key) { add(path.child("nodeSelector").key(label.key), text) }
    }
    let (required, preferred) = (
      "requiredDuringSchedulingIgnoredDuringExecution", "preferredDuringSchedulingIgnoredDuringExecution"
    )
    let affinity = spec["affinity"]["nodeAffinity"]
    let affinityPath = path.child("affinity").child("nodeAffinity")
    for (index, term) in affinity[required]["nodeSelectorTerms"].elements.enumerated() {
      checkTerm(term, affinityPath.child(required).child("nodeSelectorTerms").index(index))
    }
    for (index, term) in affinity[preferred].elements.enumerated() {
      checkTerm(term["preference"], affinityPath.child(preferred).index(index).child("preference"))
    }
    for (index, constraint) in spec["topologySpreadConstraints"].elements.enumerated() {
      let path = path.child("topologySpreadConstraints").index(index)
      let key = constraint["topologyKey"].string ?? ""
      if let text = Self.replacement(of: key) { add(path.child("topologyKey"), "\(key) is \(text)") }
      checkSelector(of: constraint, path)
    }
  }

  mutating func checkTerm(_ term: Value, _ path: FieldPath) {
    for (index, expression) in term["matchExpressions"].elements.enumerated() {
      let key = expression["key"].string ?? ""
      if let text = Self.replacement(of: key) {
        add(path.child("matchExpressions").index(index).child("key"), "\(key) is \(text)")
      }
      for (position, value) in expression["values"].strings.enumerated() {
        for problem in Names.labelValueProblems(value) {
          add(
            path.child("matchExpressions").index(index).child("values").index(position),
            "\(value) is invalid, \(problem)")
        }
      }
    }
  }

  private mutating func checkNeighbours(_ affinity: Value, _ path: FieldPath) {
    for kind in ["podAffinity", "podAntiAffinity"] {
      for list in affinity[kind].members {
        for (index, term) in list.value.elements.enumerated() {
          let path = path.child(kind).child(list.key).index(index)
          if list.key.hasPrefix("preferred") {
            checkSelector(of: term["podAffinityTerm"], path.child("podAffinityTerm"))
          } else {
            checkSelector(of: term, path)
          }
        }
      }
    }
  }

  private mutating func checkSelector(of term: Value, _ path: FieldPath) {
    if term["labelSelector"].isNull {
      add(path.child("labelSelector"), "a null labelSelector results in matching no pod")
    }
  }

  // MARK: Lists and amounts

  private mutating func checkRepetition(of field: String, in list: Value, _ path: FieldPath) {
    var seen: Set<String> = []
    for (index, item) in list.elements.enumerated() {
      let text = item[field].string ?? ""
      if !seen.insert(text).inserted { add(path.index(index).child(field), "duplicate \(field) \(quoted(text))") }
    }
  }

  private mutating func checkContainer(_ container: Value, _ path: FieldPath) {
    for list in ["limits", "requests"] {
      for name in ["memory", "ephemeral-storage"] {
        checkBytes(container["resources"][list][name], path.child("resources").child(list).key(name))
      }
    }
    var seen: Set<String> = []
    for (index, variable) in container["env"].elements.enumerated() {
      let name = variable["name"].string ?? ""
      if seen.insert(name).inserted { continue }
      // What is made of the earlier value doesn't hide it.
      let reference = "$(\(name))"
      let value = variable["value"].string ?? ""
      if value == reference || !value.contains(reference) || !variable["valueFrom"].isNull {
        add(
          path.child("env").index(index),
          "hides previous definition of \(quoted(name)), which may be dropped when using apply")
      }
    }
  }
}

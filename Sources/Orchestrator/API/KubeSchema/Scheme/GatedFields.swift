import KubeAPI

/// The paths of a type's fields whose feature gates are off, according to `Feature.api`.
///
/// Those fields are in the schema, so a manifest that has them passes strict validation. A write then drops them, unless
/// the stored object already uses them: it may come from a kube-apiserver with the gate on.
/// Source: Kubernetes, "Feature Gates".
struct GatedFields: Sendable {
  /// The members to follow, in turn; `*` is every element of a list or a map.
  private typealias Path = ArraySlice<String>

  /// The gated members, whose `within` is nil, and the members that contain gated fields.
  private var members: [(name: String, within: GatedFields?)] = []

  /// Builds the trees for one Kubernetes version. Kinds share the subtrees of the types that they have in common.
  struct Builder {
    let names: Set<String>
    private let owners: Set<Substring>
    private var known: [TypeID: GatedFields] = [:]

    init(_ version: KubernetesVersion) {
      names = Feature.gatedNames(in: version)
      owners = Set(names.map { $0[..<($0.lastIndex(of: ".") ?? $0.endIndex)] })
    }

    /// - Parameter type: a built-in one. None of those is recursive.
    mutating func fields(of type: FieldType) -> GatedFields {
      switch type {
      case .array(let element), .map(let element):
        let within: GatedFields = fields(of: element)
        return within.members.isEmpty ? within : GatedFields(members: [("*", within)])
      case .object(let id):
        if let tree: GatedFields = known[id] { return tree }
        let schema: TypeSchema = SchemaCatalog.kubernetes[id]
        let isOwner: Bool = owners.contains(schema.name[...])
        var tree: GatedFields = GatedFields()
        for field in schema.fields {
          if isOwner, names.contains("\(schema.name).\(field.name)") {
            tree.members.append((field.name, nil))
          } else if case let within = fields(of: field.type), !within.members.isEmpty {
            tree.members.append((field.name, within))
          }
        }
        known[id] = tree
        return tree
      default: return GatedFields()
      }
    }
  }

  /// - Parameter old: null for a new object.
  func drop(from object: inout Value, old: Value) {
    for path in paths(in: object, changedFrom: old) {
      switch path.last {
      case "restartPolicy": Self.dropRestartPolicies(of: path.dropLast(2), from: &object, old: old)
      case _ where Self.has(path, old): break
      case "image": Self.update(path.dropLast(3), in: &object, Self.dropImageVolumes)
      case "stopSignal":
        let list: Path = path.dropLast(3)
        Self.update(list, in: &object) { Self.dropStopSignals(from: &$0, old: old.find(path: list) ?? .null) }
      default: Self.update(path, in: &object) { $0 = .null }
      }
    }
  }

  /// The gated fields that a value uses, each once. It allocates nothing where there are none.
  private func paths(in value: Value, changedFrom old: Value = .null) -> [Path] {
    var found: [Path] = []
    for (name, within) in members {
      func visit(_ member: Value) {
        for rest in within?.paths(in: member) ?? [[]] where !found.contains([name] + rest) {
          found.append([name] + rest)
        }
      }
      if name == "*" {
        for element in value.elements { visit(element) }
        for member in value.members { visit(member.value) }
      } else if let member: Value = value.find(name), old.isNull || member != old[name] {
        visit(member)
      }
    }
    return found
  }

  /// Drops container-level restart policies. Only a sidecar's `Always` is not gated.
  private static func dropRestartPolicies(of list: Path, from object: inout Value, old: Value) {
    func isGated(_ container: Value) -> Bool {
      container.has("restartPolicy") && (list.last == "containers" || container["restartPolicy"] != "Always")
    }
    if old.find(path: list)?.elements.contains(where: isGated) == true { return }
    update(list + ["*"], in: &object) { if isGated($0) { $0.remove("restartPolicy") } }
  }

  private static func dropImageVolumes(from spec: inout Value) {
    let names = Set(spec["volumes"].elements.filter { $0.has("image") }.compactMap { $0["name"].string })
    func remove(_ list: inout Value) {
      let rest = list.elements.filter { !names.contains($0["name"].string ?? "") }
      list = rest.isEmpty ? .null : .array(rest)
    }
    remove(&spec["volumes"])
    for list in ["containers", "initContainers", "ephemeralContainers"] {
      update([list, "*", "volumeMounts"], in: &spec, remove)
    }
  }

  /// Drops `stopSignal`, and the `lifecycle` too if that leaves it empty. An empty `lifecycle` that an earlier release
  /// stored is kept, because a pod's `lifecycle` is immutable.
  private static func dropStopSignals(from containers: inout Value, old: Value) {
    for index in containers.elements.indices where containers[index]["lifecycle"].has("stopSignal") {
      containers[index]["lifecycle"].remove("stopSignal")
      if containers[index]["lifecycle"].isEmpty, old[index]["lifecycle"] != [:] {
        containers[index].remove("lifecycle")
      }
    }
  }

  private static func has(_ path: Path, _ value: Value) -> Bool {
    guard let step = path.first else { return true }
    if step == "*" { return (value.array ?? value.members.map(\.value)).contains { has(path.dropFirst(), $0) } }
    return value.find(step).map { has(path.dropFirst(), $0) } ?? false
  }

  /// Applies `change` to each existing value that the path leads to.
  private static func update(_ path: Path, in value: inout Value, _ change: (inout Value) -> Void) {
    guard let step = path.first else { return change(&value) }
    if step == "*" {
      for index in value.elements.indices { update(path.dropFirst(), in: &value[index], change) }
      if case .object(var map) = value {
        map.mutateValues { _, member in update(path.dropFirst(), in: &member, change) }
        value = .object(map)
      }
    } else if value.has(step) {
      update(path.dropFirst(), in: &value[step], change)
    }
  }
}

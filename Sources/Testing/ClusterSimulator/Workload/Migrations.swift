import KubeAPI
import KubeClient
import SimulatedMachines

/// A custom resource whose storage version changes back and forth, while users write its objects and migrate them.
enum Migrations {
  static let gadgets: ResourceType = ResourceType(
    GroupVersionKind(group: "example.com", version: "v1", kind: "Gadget"), plural: "gadgets", isNamespaced: true)
  static let definitionName: String = "gadgets.example.com"

  static func versions(storing stored: String) -> Value {
    let schema: Value = ["openAPIV3Schema": ["type": "object", "x-kubernetes-preserve-unknown-fields": true]]
    let versions: [Value] = ["v1", "v2"].map { (name: String) -> Value in
      ["name": Value(name), "served": true, "storage": Value(name == stored), "schema": schema]
    }
    return .array(versions)
  }

  static var definition: Value {
    let spec: Value = [
      "group": "example.com", "scope": "Namespaced", "names": ["kind": "Gadget", "plural": "gadgets"],
      "versions": versions(storing: "v1"),
    ]
    return Manifest.object(definitionName, spec)
  }

  /// `storedVersions` has the version of every stored object, and a migration changes nothing but that version.
  static func check(_ write: Write, _ state: ClusterState, _ story: Story) {
    guard write.kind == "Gadget" || write.kind == "CustomResourceDefinition", !write.isRemoval,
      let definition: AnyObjectView = state.find("CustomResourceDefinition", named: definitionName)
    else { return }
    if write.kind == "Gadget", write.program == .controllers {
      let isKept: Bool = !write.isCreation && write.old["spec"] == write.new["spec"]
      story.check(isKept, .dataStays, write.object, "was changed or brought back by a migration")
    }
    let stored: [String] = definition.status["storedVersions"].strings.map { "example.com/\($0)" }
    for gadget in state.all("Gadget") {
      let version: String = gadget.object["apiVersion"].string ?? ""
      story.check(stored.contains(version), .dataStays, gadget, "is stored as \(version), which storedVersions lacks")
    }
  }

  /// Nothing refuses the migrator's requests, so every migration succeeds and leaves no running condition behind.
  static func difference(of object: AnyObjectView, _ kind: String) -> String? {
    if kind == "CustomResourceDefinition" {
      return object.condition("StorageMigrating")?["status"] == "True" ? "is still marked as migrating" : nil
    }
    let isDone: Bool =
      object.condition("Succeeded")?["status"] == "True" && object.condition("Running")?["status"] == "False"
    return isDone ? nil : "has not succeeded"
  }
}

extension User {
  func migrateGadgets() async throws {
    guard let definition: AnyObjectView = find(.customResourceDefinitions, Migrations.definition) else {
      try await client.create(.customResourceDefinitions, Migrations.definition)
      return
    }
    try? await writeGadget()
    if oneIn(2) {
      let other: String = CustomResourceDefinitionView(definition.object).storageVersion == "v1" ? "v2" : "v1"
      try await client.patch(
        .customResourceDefinitions, name: definition.name, .merge,
        ["spec": ["versions": Migrations.versions(storing: other)]])
    }
    let target: Value = ["resource": ["group": "example.com", "resource": "gadgets"]]
    // A cluster of an older version lacks the kind.
    try? await toggle(.storageVersionMigrations, Manifest.object("gadgets-\(pick(1, 2))", target), deletesOneIn: 1)
    for _ in 0..<3 { try await writeGadget() }
  }

  private func writeGadget() async throws {
    var gadget: Value = Manifest.object("gadget-\(world.dice.below(8))", ["time": Value(world.uptime.clockText)])
    (gadget["apiVersion"], gadget["kind"]) = ("example.com/v1", "Gadget")
    guard let found: AnyObjectView = find(Migrations.gadgets, gadget), oneIn(2) else {
      return try await toggle(Migrations.gadgets, gadget)
    }
    try await client.patch(Migrations.gadgets, namespace: namespace, name: found.name, .merge, ["spec": gadget["spec"]])
  }
}

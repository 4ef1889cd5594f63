import KubeAPI
import Primitives
import TestKit
import Testing

@testable import CommonKinds
@testable import KubeKinds
@testable import KubeSchema

/// What differs between the served versions of Kubernetes.
@Suite struct VersionTests {
  /// `create PATH...` takes an object. `update`, `status` and `resize` take a stored object and a merge patch. The
  /// output for each version is the errors, or the warnings and the stored values at the paths. The path `table` stands
  /// for the object's row.
  @Test(arguments: GoldenRunner().files.filter { $0.hasPrefix("versions-") })
  func writes(_ file: String) throws {
    try GoldenRunner().run(file) { command in
      var (lines, previous) = ([String](), [String]())
      for version in KubernetesVersion.allCases {
        let outcome = try outcome(of: command, at: version)
        if outcome != previous {
          lines += ["since \(version):"] + outcome.map { "  " + String($0.prefix(220)).trimmedOfSpace }
        }
        previous = outcome
      }
      return lines.joined(separator: "\n")
    }
  }

  @Test(arguments: [("first", 3), ("second", 0)])
  func `a pod's status maps a resource to each request once`(request: String, duplicates: Int) {
    var pod: Value = ["spec": ["containers": [["name": "c", "resources": ["requests": ["example.com/gpu": "2"]]]]]]
    let mappings: [Value] = ["first", request].map { (name: String) in
      ["containerName": "c", "resourceName": "example.com/gpu", "requestName": Value(name)]
    }
    pod["status"]["extendedResourceClaimStatus"] = ["resourceClaimName": "a", "requestMappings": .array(mappings)]
    var validation: PodValidation = PodValidation()
    validation.validate(devicesOfPod: pod, FieldPath("status"))
    #expect(validation.errors.all.map(\.type) == Array(repeating: .duplicate, count: duplicates))
  }

  private func outcome(of command: GoldenCommand, at version: KubernetesVersion) throws -> [String] {
    let documents = try command.documents.map { try Value(json: $0) }
    let kind = try #require(GroupVersionKind(of: documents[0]))
    guard let resource = Scheme.builtIn(at: version).resource(for: kind) else { return ["not served"] }
    var old = documents[0]
    old["metadata"].setDefault("name", to: "o")
    if resource.isNamespaced { old["metadata"]["namespace"] = "default" }
    let decoded = try resource.decode(documents.count == 1 ? old : MergePatch.apply(documents[1], to: old))
    var (object, lines) = (decoded.value, decoded.unknownFields.map { "unknown field \($0)" })
    resource.applyDefaults(&object)
    let now = Timestamp(secondsSinceEpoch: 1_700_000_000)
    do {
      if command.name == "create" {
        try resource.prepareForCreate(
          &object, .init(namespace: "default", uid: "1", now: now, random: RandomSource(seed: 1)))
        try resource.validate(object)
      } else {
        let subresource = command.name == "update" ? nil : command.name
        resource.applyDefaults(&old)
        resource.prepareForUpdate(&object, from: old, subresource: subresource, now: now)
        try resource.validateUpdate(object, from: old, subresource: subresource)
      }
    } catch {
      return lines + (error.details?.causes.map { "\($0.field): \($0.message)" } ?? [error.message])
    }
    if kind.kind == "CustomResourceDefinition" {
      CustomResourceDefinitionStrategy.acceptNames(of: &object, besides: [], now: now)
    }
    lines += ["accepted"] + resource.warnings(about: object).map { "warning: \($0)" }
    var stored = resource.storage.stored(object)
    #expect(resource.storage.served(stored) == object)
    let form = try #require(ProtobufForm(kind))
    #expect(try ProtobufObject.decode(form.body(form.message(json: object.json))) == object)
    stored["table"] = .array(resource.printer.cells(object, now))
    for path in command.arguments {
      var value = stored
      for step in path.split(separator: ".") {
        if let index = Int(step) { value = value[index] } else { value = value[String(step)] }
      }
      lines.append("\(path) = \(value.jsonString)")
    }
    return lines
  }

  @Test func `the feature table has every field that a version adds, and only names of the schema`() {
    let listed = Feature.gatedNames(in: .oldest)
    var all = Set(SchemaCatalog.kubernetes.types.map(\.name))
    for type in SchemaCatalog.kubernetes.types {
      for field in type.fields {
        let name = "\(type.name).\(field.name)"
        all.insert(name)
        if !field.exists(in: .oldest) { #expect(listed.contains(name)) }
      }
    }
    #expect(listed.subtracting(all) == [])
  }

  @Test func `a running server can change its version: all know the same places, and none loses a kind`() {
    func places(_ scheme: Scheme) -> Set<String> {
      Set(scheme.resources.filter(\.isStored).map { "\($0.storageKeyPrefix()) \($0.storage.kind)" })
    }
    #expect(places(.builtIn) == places(.builtIn(at: .newest)))
    var earlier: Set<String> = []
    for version in KubernetesVersion.allCases {
      let scheme = Scheme.builtIn(at: version)
      #expect(places(scheme).isSuperset(of: earlier))
      earlier = places(scheme)
      #expect(Set(scheme.storage.prefixes) == Set(scheme.resources.filter(\.isStored).map { $0.storageKeyPrefix() }))
      for prefix in Scheme.builtIn.storage.prefixes { #expect(scheme.storage.prefix(of: prefix + "name") == prefix) }
    }
  }

  @Test func `server-side apply knows the fields of its version`() throws {
    for (version, isKnown) in [(KubernetesVersion.v134, false), (.v136, true)] {
      let nodes = try #require(Scheme.builtIn(at: version).resource(GroupResource(group: "", resource: "nodes")))
      #expect((MergeShape(nodes).member("status")?.member("declaredFeatures") != nil) == isKnown)
    }
  }

  @Test func `from 1.35 on, pod security lets a pod be root in its own user namespace`() {
    func violations(_ level: Value, _ pinned: Value, at version: KubernetesVersion, hostUsers: Value = false) -> String
    {
      let container: Value = ["name": "c", "securityContext": ["runAsUser": 0, "procMount": "Unmasked"]]
      let labels: Value = [
        "pod-security.kubernetes.io/enforce": level, "pod-security.kubernetes.io/enforce-version": pinned,
      ]
      return PodSecurityPolicy(labels: labels, version: version).enforced
        .violations(by: ["spec": ["hostUsers": hostUsers, "containers": [container]]]) ?? ""
    }
    #expect(!violations("restricted", "latest", at: .v135).contains("runAs"))
    #expect(violations("restricted", "latest", at: .v136).contains("procMount"))
    #expect(violations("baseline", "latest", at: .v136) == "")
    #expect(violations("baseline", "latest", at: .v134).contains("procMount"))
    #expect(violations("restricted", "latest", at: .v136, hostUsers: true).contains("runAsUser=0"))
    #expect(violations("restricted", "v1.34", at: .v136).contains("runAsUser=0"))
    #expect(violations("restricted", "v1.36", at: .v134).contains("runAsUser=0"))
  }
}

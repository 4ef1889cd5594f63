import Foundation
import TestKit
import Testing

/// `object["sepc"]["replicas"]` compiles, and reads null. So every pair of nested keys in the orchestrator's source
/// must exist in the published schema. In the controllers, scheduler and kubelet, single keys must be fields too.
@Suite struct FieldNameTests {
  /// Fields of types that the schema table doesn't have.
  static let others: Set<String> = [
    // CustomResourceDefinition, and the schemas in it
    "spec.names", "spec.versions", "spec.group", "spec.scope", "spec.conversion", "names.kind", "names.plural",
    "status.acceptedNames", "status.storedVersions", "schema.openAPIV3Schema", "subresources.scale",
    "subresources.status", "properties.metadata", "webhook.clientConfig", "webhook.conversionReviewVersions",
    "spec.preserveUnknownFields", "conversion.webhook",
    // APIService, ServiceCIDR, IPAddress
    "spec.service", "spec.version", "spec.cidrs", "spec.parentRef",
    // AdmissionReview, ConversionReview
    "requestResource.group", "requestResource.resource", "result.status", "result.message",
    // containerd's verbose status
    "runtimeSpec.process",
    // nft's JSON
    "elem.val",
    // ExecCredential
    "spec.cluster",
    // OpenAPI documents
    "components.schemas", "responses.201",
    // Claims of service account tokens
    "serviceaccount.name", "serviceaccount.uid", "node.name", "node.uid",
    // The kubelet's statistics
    "memory.availableBytes", "memory.workingSetBytes", "cpu.time", "cpu.window", "cpu.usageNanoCores", "podRef.uid",
    "podRef.namespace",
    // OCI images and runtimes
    "unified.cpu.weight",
    "process.env", "linux.devices", "linux.resources", "resources.devices",
    "rootfs.diff_ids", "platform.os", "platform.architecture", "user.additionalGids", "memory.limit", "cpu.shares",
    "cpu.quota", "cpu.period", "config.Volumes", "process.user",
    // User namespaces, CNI, and containerd's verbose statuses
    "Config.Name", "cni.confDir", "cni.useInternalLoopback", "imageSpec.config", "ip4.ip", "ip6.ip",
    "linux.gidMappings", "linux.namespaces", "linux.uidMappings", "memory.swap", "root.path",
  ]

  /// The schema's parent-child field pairs (such as `spec.replicas`), its fields with user-defined keys, and all its
  /// field names.
  static func published() throws -> (nested: Set<String>, maps: Set<String>, names: Set<String>) {
    let path = Peers.repository + "/Sources/Orchestrator/API/KubeSchema/Schema/SchemaTable.swift"
    var types: [Substring: [(name: Substring, type: Substring)]] = [:]
    var current: Substring = ""
    for line in try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n") {
      if line.hasPrefix(":") {
        current = line.dropFirst().prefix { $0 != ";" }
        types[current] = []
      } else if !current.isEmpty, let equals = line.firstIndex(of: "=") {
        types[current]?.append((line[..<equals], line[line.index(after: equals)...].prefix { $0 != ";" }))
      }
    }
    var nested: Set<String> = []
    var maps: Set<String> = []
    for (name, type) in types.values.joined() {
      if type.contains("{") || type == "*" { maps.insert(String(name)) }
      guard let reference = type.firstIndex(of: "@") else { continue }
      let fields = types[type[type.index(after: reference)...].prefix { $0 != "!" }] ?? []
      if fields.isEmpty { maps.insert(String(name)) }
      for field in fields { nested.insert("\(name).\(field.name)") }
    }
    return (nested, maps, Set(types.values.joined().map { String($0.name) }))
  }

  @Test func everyFieldIsThere() throws {
    let (nested, maps, _) = try Self.published()
    #expect(nested.contains("spec.replicas") && maps.contains("labels"))
    var checked = 0
    for target in LayeringTests.targets where target.folder == "Orchestrator" {
      for (name, text) in try target.files() {
        for line in text.split(separator: "\n") where !line.drop(while: { $0 == " " }).hasPrefix("//") {
          for chain in line.matches(of: /(?:\["[^"\\]+"\]\??){2,}/) {
            let keys = chain.output.matches(of: /"([^"]+)"/).map { String($0.1) }
            for (outer, inner) in zip(keys, keys.dropFirst()) where !maps.contains(outer) {
              checked += 1
              let field = "\(outer).\(inner)"
              #expect(nested.contains(field) || Self.others.contains(field), "\(name) reads \(field): \(line)")
            }
          }
        }
      }
    }
    #expect(checked > 500)
  }

  /// Resource names, HTTP headers, and keys of metrics, seccomp profiles, terminal sizes and `cluster-info`.
  static let otherKeys: Set<String> = [
    "cpu", "memory", "storage", "Authorization", "Upgrade", "usage", "window", "timestamp", "defaultAction", "Width",
    "Height", "kubeconfig",
    // A field of APIService, and the type by which a Deployment's condition is looked up.
    "versionPriority", "Progressing",
    // Annotations of the event `Evicted`.
    "offending_containers", "offending_containers_usage", "offending_pod", "offending_pod_usage",
  ]
  /// Files exempt from the single-key check, because they write the kubelet's own JSON documents.
  static let otherFiles = ["StatsDetail", "StatsSummary", "Agent+Configuration"].map { "NodeAgent/\($0).swift" }

  static func unknownKeys(in text: String, _ names: Set<String>) -> [String] {
    text.matches(of: /[\w\])?]((?:\["\w+"\])+)/).flatMap { $0.1.matches(of: /\w+/) }.map { String($0.output) }
      .filter { !names.contains($0) && !otherKeys.contains($0) }
  }

  @Test(arguments: ["Controllers", "Scheduler", "NodeAgent"]) func everyKeyIsAField(target: String) throws {
    let names = try Self.published().names
    for (name, text) in try #require(Manifest.ours.targets[target]).files() where !Self.otherFiles.contains(name) {
      #expect(Self.unknownKeys(in: text, names) == [], "\(name)")
    }
  }

  @Test func aPlantedTypoIsFound() throws {
    let line = #"pod.condition("Ready")?["lastTransitonTime"] ?? old["lastTransitionTime"]"#
    #expect(try Self.unknownKeys(in: line, Self.published().names) == ["lastTransitonTime"])
  }
}

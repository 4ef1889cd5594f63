import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import Controllers

/// Which pods serve a Service, as EndpointSlices and as Endpoints. The language:
///
/// - `service` has the Service's YAML-like JSON as its input; `endpoints` those of a Service without selector.
/// - `pod NAME ip=IP` adds or replaces a pod of `app=web`: `app=LABEL`, `phase=`, `ready`, `ending`,
///   `node=NAME`, `since=TIME`, `port=NAME:NUMBER`, `host=HOSTNAME.SUBDOMAIN`; `pods COUNT` adds that many; `gone NAME`
///   takes one away.
/// - `slices` brings the slices in line and prints what that took; `show` and `annotations` print them.
/// - `old` brings the Endpoints in line and prints them; `mirror` copies them into slices.
/// - `edit` and `edit endpoints` replace fields of `metadata` or `spec`; `sizes` is `old` with counts and metadata.
/// - `hints NODE=ZONE:CPUS[:down|:master]… pods=NODE,…` prints the zone that each pod serves, and new events.
///   Only `node-1` has a zone otherwise, and the node `lost` doesn't exist.
@Suite("Endpoints")
struct EndpointTranscripts {
  private static let runner = GoldenRunner(folder: "Golden/Endpoints")

  @Test(arguments: Self.runner.files)
  func transcript(file: String) throws {
    var world = World()
    try Self.runner.run(file) { try world.perform($0) }
  }

  private struct World {
    var service: Value = nil
    var pods: [(name: String, object: Value)] = []
    var slices: [Value] = []
    var endpoints: Value?
    var made = 0
    let hinted: HintedServices = HintedServices()

    mutating func perform(_ command: GoldenCommand) throws -> String {
      switch command.name {
      case "service":
        service = try Value(json: Array(command.input.utf8))
        return ""
      case "endpoints":
        endpoints = try Value(json: Array(command.input.utf8))
        return ""
      case "pod":
        set(command.arguments[0], command)
        return ""
      case "pods":
        for number in 0..<(Int(command.arguments[0]) ?? 0) {
          let name = "p\(number)"
          pods.append((name, World.pod(name, ip: "10.1.\(number / 250).\(number % 250 + 1)")))
        }
        return ""
      case "gone":
        pods.removeAll { $0.name == command.arguments[0] }
        return ""
      case "slices":
        guard ServiceEndpoints.areFollowed(ServiceView(service)) else { return "left alone" }
        return apply(
          EndpointSliceController.decide(
            ServiceView(service), pods: pods.map { PodView($0.object) }, slices: slices
          ) { $0 == "lost" ? nil : World.node($0 == "node-1" ? "east:1" : ":1") })
      case "annotations": return slices.map { AnyObjectView($0).annotations.jsonString }.joined(separator: "\n")
      case "hints": return hints(command)
      case "edit":
        let patch: Value = try Value(json: Array(command.input.utf8))
        for part in patch.members {
          for member in part.value.members {
            if command.has("endpoints") {
              endpoints?[part.key][member.key] = member.value
            } else {
              service[part.key][member.key] = member.value
            }
          }
        }
        return ""
      case "sizes":
        let views: [PodView] = pods.map { PodView($0.object) }
        endpoints = EndpointsController.decide(ServiceView(service), pods: views, current: nil)
        let view: AnyObjectView = AnyObjectView(endpoints ?? .null)
        let sizes: [String] = view.object["subsets"].elements.map { subset in
          let counts: [Int] = ["addresses", "notReadyAddresses"].map { subset[$0].elements.count }
          return "\(subset["ports"].elements.compactMap { $0["port"].int }): \(counts[0]) ready, \(counts[1]) not\n"
        }
        let note: String = view.annotations[EndpointsController.overCapacityKey].string ?? "complete"
        return "\(sizes.joined())\(note) \(view.labels.jsonString)"
      case "mirror":
        return apply(
          EndpointSliceMirroringController.decide(
            ServiceView(service), endpoints: endpoints ?? nil, slices: slices))
      case "show": return slices.map(World.text).joined(separator: "\n")
      case "old":
        guard
          let wanted = EndpointsController.decide(
            ServiceView(service), pods: pods.map { PodView($0.object) }, current: endpoints)
        else { return "as it was" }
        endpoints = wanted
        return wanted["subsets"].elements.map { subset in
          ["addresses", "notReadyAddresses", "ports"].filter { !subset[$0].isNull }
            .map { "\($0) \(subset[$0].jsonString)" }.joined(separator: "\n")
        }.joined(separator: "\n")
      default: throw GoldenError(message: "unknown command \(command.name)")
      }
    }

    private static func node(_ text: String) -> NodeView {
      let parts: [String] = text.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
      var node: Value = [:]
      node["metadata"]["labels"]["topology.kubernetes.io/zone"] = Value(parts[0])
      if parts.last == "master" { node["metadata"]["labels"]["node-role.kubernetes.io/control-plane"] = "" }
      node["status"]["allocatable"]["cpu"] = Value(parts[1])
      if parts.last != "down" { node["status"]["conditions"] = [["type": "Ready", "status": "True"]] }
      return NodeView(node)
    }

    private func hints(_ command: GoldenCommand) -> String {
      let pods: [PodView] = (command.value("pods") ?? "").split(separator: ",").enumerated().map { index, node in
        var pod: Value = World.pod("p\(index)", ip: "10.1.0.\(index + 1)")
        pod["spec"]["nodeName"] = Value(String(node))
        return PodView(pod)
      }
      let nodes: [Value] = ["a", "b", "c"].compactMap { command.value($0) }.map { World.node($0).object }
      let (key, view): (ObjectKey, ServiceView) = (ObjectKey(service), ServiceView(service))
      _ = hinted.nodeChanged(.added(nodes[0]))
      let hints: ZoneHints? = ZoneHints.areWanted(by: view) ? hinted.hints(for: key) { nodes } : nil
      let plan: EndpointSlices = EndpointSliceController.decide(view, pods: pods, slices: [], hints: hints) {
        command.value($0).map(World.node)
      }
      let endpoints: [Value] = plan.create[0]["endpoints"].elements
      let zones: [String] = endpoints.map { $0["hints"]["forZones"][0]["name"].string ?? "-" }
      let events: [String] = hinted.note(plan.hinting, of: key).map(\.message)
      return ([zones.joined(separator: " ")] + events).joined(separator: "\n")
    }

    private mutating func set(_ name: String, _ command: GoldenCommand) {
      pods.removeAll { $0.name == name }
      var pod = World.pod(name, ip: command.value("ip") ?? "", app: command.value("app") ?? "web")
      pod["status"]["phase"] = Value(command.value("phase") ?? "Running")
      if !command.has("ready") { pod["status"].remove("conditions") }
      if let time = command.value("since") { pod["status"]["conditions"][0]["lastTransitionTime"] = Value(time) }
      if command.has("ending") { pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z" }
      pod["spec"]["nodeName"] = Value(command.value("node"))
      if let port = command.value("port")?.split(separator: ":"), port.count == 2 {
        pod["spec"]["containers"] = [
          [
            "name": "main",
            "ports": [
              ["name": Value(String(port[0])), "containerPort": Value(Int64(port[1]) ?? 0)]
            ],
          ]
        ]
      }
      if let host = command.value("host")?.split(separator: "."), host.count == 2 {
        pod["spec"]["hostname"] = Value(String(host[0]))
        pod["spec"]["subdomain"] = Value(String(host[1]))
      }
      pods.append((name, pod))
    }

    private static func pod(_ name: String, ip: String, app: String = "web") -> Value {
      [
        "metadata": [
          "name": Value(name), "namespace": "default", "uid": Value("uid-\(name)"),
          "labels": ["app": Value(app)],
        ],
        "spec": ["nodeName": "node-2"],
        "status": [
          "phase": "Running", "podIP": Value(ip),
          "conditions": [["type": "Ready", "status": "True"]],
        ],
      ]
    }

    private mutating func apply(_ plan: EndpointSlices) -> String {
      var lines: [String] = [plan.omission].compactMap { $0 }
      for slice in plan.create {
        made += 1
        var slice = slice
        slice["metadata"]["name"] = Value("slice-\(made)")
        slices.append(slice)
        lines.append("create slice-\(made) with \(slice["endpoints"].elements.count)")
      }
      for slice in plan.update {
        let name = AnyObjectView(slice).name
        guard let index = slices.firstIndex(where: { AnyObjectView($0).name == name }) else {
          continue
        }
        slices[index] = slice
        lines.append("update \(name) with \(slice["endpoints"].elements.count)")
      }
      for name in plan.delete {
        slices.removeAll { AnyObjectView($0).name == name }
        lines.append("delete \(name)")
      }
      return lines.joined(separator: "\n")
    }

    private static func text(_ slice: Value) -> String {
      let name = AnyObjectView(slice).name
      let labels = AnyObjectView(slice).labels.jsonString
      let endpoints = slice["endpoints"].elements
      let shown = endpoints.prefix(3).map { "  \($0.jsonString)" }
      let rest = endpoints.count > 3 ? ["  and \(endpoints.count - 3) more"] : []
      return
        ([
          "\(name) \(slice["addressType"].string ?? "") ports \(slice["ports"].jsonString) \(labels)"
        ]
        + shown + rest).joined(separator: "\n")
    }
  }
}

@Suite("Mirrored Endpoints")
struct MirroringTests {
  @Test func `a subset's first 1000 addresses share a slice, and the rest are reported`() {
    let addresses: [Value] = (0..<1_002).map { (number: Int) in ["ip": Value("10.1.\(number / 256).\(number % 256)")] }
    let plan: EndpointSlices = EndpointSliceMirroringController.decide(
      ServiceView([:]), endpoints: ["subsets": [["addresses": .array(addresses)]]], slices: [])
    let sizes: [Int] = plan.create.map { $0["endpoints"].elements.count }
    #expect(sizes == [1_000])
    #expect(plan.omission?.hasSuffix(" 2 addresses were skipped") == true)
    // The limit applies before subsets of the same ports are merged.
    let halves: [Value] = [addresses[..<501], addresses[501...]].map { ["addresses": .array(Array($0))] }
    let merged: EndpointSlices = EndpointSliceMirroringController.decide(
      ServiceView([:]), endpoints: ["subsets": .array(halves)], slices: [])
    #expect(merged.create.map { $0["endpoints"].elements.count } == [1_000, 2])
  }

  @Test("What somebody noted on Endpoints stands on their slices, too")
  func annotations() {
    let service = ServiceView(["metadata": ["name": "db", "namespace": "default", "uid": "s"]])
    var endpoints: Value = [
      "metadata": [
        "name": "db", "namespace": "default", "uid": "e",
        "annotations": ["note": "1", "endpoints.kubernetes.io/last-change-trigger-time": "2026-01-01T00:00:00Z"],
      ],
      "subsets": [["addresses": [["ip": "192.0.2.1"]], "ports": [["port": 5432]]]],
    ]
    let plan = EndpointSliceMirroringController.decide(service, endpoints: endpoints, slices: [])
    #expect(plan.create.map { $0["metadata"]["annotations"] } == [["note": "1"]])
    endpoints["metadata"].remove("annotations")
    let next = EndpointSliceMirroringController.decide(service, endpoints: endpoints, slices: plan.create)
    #expect(next.update.map { $0["metadata"]["annotations"].isNull } == [true])
    #expect(EndpointSliceMirroringController.decide(service, endpoints: endpoints, slices: next.update).update.isEmpty)
  }
}

/// Which addresses and node ports a Service holds and still needs: what an allocator asks of it.
public struct ServiceView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  public var type: String { object["spec"]["type"].string ?? "ClusterIP" }
  public var selector: Value { object["spec"]["selector"] }
  public var isHeadless: Bool { object["spec"]["clusterIP"] == "None" }
  public var ports: [Value] { object["spec"]["ports"].elements }

  /// The cluster addresses that it has.
  public var addresses: [String] {
    let all = object["spec"]["clusterIPs"].strings
    let first = object["spec"]["clusterIP"].string ?? ""
    return (all.isEmpty ? [first] : all).filter { !$0.isEmpty && $0 != "None" }
  }

  /// The node ports that it has, its health check's among them; each once.
  public var nodePorts: [Int64] {
    var seen: Set<Int64> = []
    let numbers: [Value] = ports.map { $0["nodePort"] } + [object["spec"]["healthCheckNodePort"]]
    return numbers.compactMap(\.integer).filter { $0 > 0 && seen.insert($0).inserted }
  }
}

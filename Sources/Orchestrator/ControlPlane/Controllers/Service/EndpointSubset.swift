import KubeAPI

/// Addresses that serve the same ports: one element of the `subsets` of Endpoints.
struct EndpointSubset: Equatable {
  var ports: [Value]
  var ready: [Value] = []
  var unready: [Value] = []

  var count: Int { ready.count + unready.count }

  var value: Value {
    var result: Value = [:]
    for (name, list) in [("addresses", ready), ("notReadyAddresses", unready), ("ports", ports)] where !list.isEmpty {
      result[name] = .array(list)
    }
    return result
  }

  /// The form that Kubernetes' clients expect: each port is in one subset, with all the addresses that serve it, in
  /// order and once each. An address that is listed both as ready and as not ready is not ready.
  static func packed(_ subsets: [EndpointSubset]) -> [EndpointSubset] {
    // Ports that come from the same subsets share their addresses, so the usual Service sorts them only once.
    var ports: [[Value]] = []
    var sources: [String: [Int]] = [:]
    for (index, subset) in subsets.enumerated() {
      for port in subset.ports.isEmpty ? [[]] : subset.ports.map({ [$0] }) {
        if sources[key(of: port)] == nil { ports.append(port) }
        sources[key(of: port), default: []].append(index)
      }
    }
    var result: [EndpointSubset] = []
    var unions: [[Int]: EndpointSubset] = [:]
    for port in ports {
      let source: [Int] = sources[key(of: port)] ?? []
      let union: EndpointSubset = unions[source] ?? union(of: source.map { subsets[$0] })
      unions[source] = union
      // One host may serve a port's name at two numbers, but no subset or slice may have a name twice.
      let twin: Int? = result.firstIndex { subset in
        subset.ready == union.ready && subset.unready == union.unready
          && !subset.ports.contains { $0["name"] == port.first?["name"] }
      }
      if twin == nil { result.append(union) }
      result[twin ?? result.count - 1].ports += port
    }
    return result
  }

  /// Cuts the subsets down to `capacity` addresses in all. Ready ones come first, and each subset keeps its share.
  static func truncated(_ subsets: [EndpointSubset], to capacity: Int) -> [EndpointSubset] {
    var (result, room): ([EndpointSubset], Int) = (subsets, capacity)
    for list in [\EndpointSubset.ready, \.unready] {
      let (total, budget): (Int, Int) = (subsets.reduce(0) { $0 + $1[keyPath: list].count }, room)
      for (index, subset) in subsets.enumerated() where total > 0 {
        let share: Int = (subset[keyPath: list].count * budget + total - 1) / total
        result[index][keyPath: list] = Array(subset[keyPath: list].prefix(min(share, room)))
        room -= result[index][keyPath: list].count
      }
    }
    return result.filter { $0.count > 0 }
  }

  private static func key(of port: [Value]) -> String {
    Value.array(port.flatMap { [$0["name"], $0["port"], $0["protocol"], $0["appProtocol"]] }).jsonString
  }

  private static func union(of subsets: [EndpointSubset]) -> EndpointSubset {
    typealias Entry = (ip: String, uid: String, readiness: Int, address: Value)
    func entries(_ addresses: [Value], readiness: Int) -> [Entry] {
      addresses.map { ($0["ip"].string ?? "", $0["targetRef"]["uid"].string ?? "", readiness, $0) }
    }
    let all: [Entry] = subsets.flatMap { entries($0.unready, readiness: 0) + entries($0.ready, readiness: 1) }
      .sorted { ($0.ip, $0.uid, $0.readiness) < ($1.ip, $1.uid, $1.readiness) }
    var result: EndpointSubset = EndpointSubset(ports: [])
    for (index, entry) in all.enumerated() {
      if index > 0, all[index - 1].ip == entry.ip, all[index - 1].uid == entry.uid { continue }
      if entry.readiness == 1 { result.ready.append(entry.address) } else { result.unready.append(entry.address) }
    }
    return result
  }
}

import KubeAPI
import Linux

extension CNIConfiguration {
  /// The plug-ins of the chain, and those that they are known to call.
  var programs: [String] {
    plugins.flatMap { plugin -> [String?] in
      let (own, ipam, delegate) = (plugin["type"].string, plugin["ipam"], plugin["delegate"])
      guard own == "flannel" else { return [own, ipam["type"].string] }
      return [own, delegate["type"].string ?? "bridge", ipam["type"].string ?? "host-local"]
    }.compactMap { $0 }
  }

  /// A sentence that names the programs which are in none of `directories`; nil if all are there.
  func missingPlugins(in directories: [String], also others: [String] = []) -> String? {
    let missing = Set(programs + others).filter { name in !directories.contains { Disk.exists("\($0)/\(name)") } }
    if missing.isEmpty { return nil }
    return "the network \"\(name)\" needs CNI plugins that are not in \(directories.joined(separator: " or ")): "
      + missing.sorted().joined(separator: ", ")
  }
}

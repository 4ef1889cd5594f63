/// Validates a member's peer URL: a scheme, a host and a port, with nothing after them.
enum PeerURL {
  static func areValid(_ urls: [String]) -> Bool { !urls.isEmpty && urls.allSatisfy(isValid) }

  static func isValid(_ url: String) -> Bool {
    guard
      let scheme = ["http://", "https://", "unix://", "unixs://"].first(where: url.hasPrefix)
    else { return false }
    let rest = url.dropFirst(scheme.count)
    if scheme.hasPrefix("unix") { return !rest.isEmpty }
    guard let colon = rest.lastIndex(of: ":"), colon != rest.startIndex,
      let port = UInt16(rest[rest.index(after: colon)...]), port > 0
    else { return false }
    return !rest.contains { "/?#@ ".contains($0) }
  }
}

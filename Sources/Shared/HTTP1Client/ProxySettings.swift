import Foundation
import Primitives

/// Chooses the proxy for a request from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, as Go programs do.
public struct ProxySettings: Sendable {
  private var secure: HTTPProxy?
  private var plain: HTTPProxy?
  /// The entries of `NO_PROXY`, in lower case.
  private var exceptions: [String] = []

  /// No proxy.
  public init() {}

  /// - Parameters:
  ///   - direct: additional `NO_PROXY` entries, for destinations inside the cluster.
  ///   - prefix: variables with this prefix take precedence over the usual ones.
  ///   - environment: returns the value of a variable.
  /// - Throws: `UsageFailure` that names a variable whose value isn't a valid proxy URL.
  public init(direct: [String] = [], prefix: String = "", environment: (String) -> String?) throws {
    func variable(_ name: String) -> (name: String, value: String)? {
      for name in [prefix + name, name, name.lowercased()] {
        if let value = environment(name)?.trimmingCharacters(in: .whitespacesAndNewlines), !value.isEmpty {
          return (name, value)
        }
      }
      return nil
    }
    secure = try variable("HTTPS_PROXY").map { try Self.proxy($0.name, $0.value) }
    plain = try variable("HTTP_PROXY").map { try Self.proxy($0.name, $0.value) }
    let listed = (variable("NO_PROXY")?.value ?? "").split { $0 == "," || $0.isWhitespace }
    exceptions = (listed.map(String.init) + direct).map { $0.lowercased() }
  }

  private static func proxy(_ name: String, _ value: String) throws -> HTTPProxy {
    let start = value.firstRange(of: "://")?.upperBound ?? value.startIndex
    let scheme = start == value.startIndex ? "http://" : value[..<start].lowercased()
    var place = value[start...]
    var authorization: String?
    if let at = place.lastIndex(of: "@") {
      let pair = String(place[..<at]) + (place[..<at].contains(":") ? "" : ":")
      authorization = "Basic " + Data((pair.removingPercentEncoding ?? pair).utf8).base64EncodedString()
      place = place[at...].dropFirst()
    }
    guard let address = HTTPTarget(scheme + String(place)) else {
      throw UsageFailure("\(name) must be an http or https URL such as http://proxy.example.com:3128")
    }
    return HTTPProxy(address: address, authorization: authorization)
  }

  /// Nil for a direct connection, which this machine's loopback always gets.
  public func proxy(for url: HTTPTarget) -> HTTPProxy? {
    if url.isLoopback || exceptions.contains(where: { Self.matches($0, url) }) { return nil }
    return url.isSecure ? secure : plain
  }

  private static func matches(_ entry: String, _ url: HTTPTarget) -> Bool {
    let host = url.host.lowercased()
    if entry == "*" || entry == host { return true }
    if let slash = entry.firstIndex(of: "/") {
      guard let base = IPAddress(String(entry[..<slash])), let length = Int(entry[slash...].dropFirst()),
        let address = IPAddress(host), address.isV6 == base.isV6, length >= 0
      else { return false }
      return (address.number ^ base.number) >> ((base.isV6 ? 128 : 32) - length) == 0
    }
    var name = Substring(entry)
    if let colon = name.lastIndex(of: ":"), !name.hasSuffix("]") {
      guard Int(name[colon...].dropFirst()) == url.port else { return false }
      name = name[..<colon]
    }
    if name.hasPrefix("[") { name = name.dropFirst().dropLast() }
    if name == host { return true }
    if name.isEmpty || IPAddress.isValid(host) { return false }
    if name.hasPrefix("*.") { name.removeFirst() }
    // An entry with a leading dot matches only subdomains.
    return host.hasSuffix(name.hasPrefix(".") ? String(name) : ".\(name)")
  }
}

extension HTTPTarget {
  public var isLoopback: Bool {
    host == "localhost" || host == "::1" || host.hasPrefix("127.") && IPAddress(v4: host) != nil
  }
}

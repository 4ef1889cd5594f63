import KubeAPI
import Primitives

/// Which pod or Service a proxied request is for, and which of its ports: `[SCHEME:]NAME[:PORT]`.
struct ProxyTarget: Sendable, Equatable {
  let isSecure: Bool
  let name: String
  /// A number, or of a Service a name, too; empty for the usual one.
  let port: String

  /// - Returns: nil for what isn't of that form, and for other schemes than `http` and `https`.
  init?(_ text: String) {
    let parts = text.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
    guard parts.count <= 3 else { return nil }
    let scheme = parts.count == 3 ? parts[0] : ""
    name = parts[parts.count == 3 ? 1 : 0]
    port = parts.count > 1 ? parts[parts.count - 1] : ""
    isSecure = scheme == "https"
    guard !name.isEmpty, ["", "http", "https"].contains(scheme) else { return nil }
  }

  /// Where a pod listens: without a port at the first one that its containers tell of.
  ///
  /// A pod's address is what its status says, and whoever may write that must not lead this server to its own machine.
  /// - Throws: 400 for a port that is none, and for a pod without an address, or with one that means another machine to
  ///   each.
  func address(ofPod pod: Value) throws(StatusError) -> ServiceEndpoints.Address {
    let status = pod["status"]
    let host = status["podIPs"][0]["ip"].string ?? status["podIP"].string ?? ""
    guard IPAddress.isGlobalUnicast(host) else { throw .badRequest("address not allowed") }
    let told = pod["spec"]["containers"].elements.lazy.compactMap {
      $0["ports"][0]["containerPort"].int
    }.first
    let number = port.isEmpty ? told ?? (isSecure ? 443 : 80) : Int(port)
    guard let number, (1...65_535).contains(number) else {
      throw .badRequest("invalid pod request \(quoted("\(name):\(port)"))")
    }
    return ServiceEndpoints.Address(host: host, port: number)
  }
}

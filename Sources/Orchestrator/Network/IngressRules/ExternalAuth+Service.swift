import HTTP1Client

extension ExternalAuth {
  /// The Service that `server` names, if its host has the form of a Service's DNS name in any cluster domain.
  public var service: (namespace: String, name: String, port: Int)? {
    let labels: [String] = server.host.lowercased().split(separator: ".").map(String.init)
    guard labels.count == 2 || labels.count > 2 && labels[2] == "svc" else { return nil }
    return (labels[1], labels[0], server.port)
  }
}

import KubeAPI
import Primitives

extension NodeView {
  /// Where clients reach the node: one address of each family, the ExternalIP where it has one. None while not ready.
  var clientAddresses: [String] {
    guard isReady else { return [] }
    let known: [String] = ["ExternalIP", "InternalIP"].flatMap { type in
      object["status"]["addresses"].elements.filter { $0["type"].string == type }.compactMap { $0["address"].string }
    }
    return [known.first(where: IPAddress.isV4), known.first(where: IPAddress.isV6)].compactMap { $0 }
  }
}

import ClusterPlan
import ClusterSettings
import Foundation
import KubeAPI
import Primitives

/// The cluster's network, which a joining machine must know before it has more than a token.
public struct NetworkSetting: ClusterSetting {
  public let key: String = "martlet-network"

  public init() {}

  public func encode(_ network: ClusterNetwork) -> [UInt8] { network.object.json }

  public func decode(_ stored: [UInt8]) throws -> ClusterNetwork {
    guard let network = try? JSONDecoder().decode(ClusterNetwork.self, from: Data(stored)) else {
      throw StartFailure(
        "the ConfigMap kube-system/\(key) has no valid ranges: delete it, and restart a control-plane machine")
    }
    return network
  }
}

extension ClusterNetwork {
  /// ``values`` as a JSON object.
  public var object: Value {
    values.sorted { $0.key < $1.key }.reduce(into: [:]) { $0.set($1.key, to: Value($1.value)) }
  }
}

import ClusterSettings
import KubeAPI
import Primitives

extension Error {
  /// Whether an API server has refused a worker's certificate because the worker was removed or has left.
  public var isWorkerRemoval: Bool {
    firstCause(StatusError.self)?.details?.causes.contains { $0.reason == RevokedWorkers.cause } == true
  }
}

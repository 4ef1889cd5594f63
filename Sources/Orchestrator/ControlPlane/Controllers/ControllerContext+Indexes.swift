import KubeAPI
import KubeClient
import NodeNetwork

/// The indexes of the shared informers.
extension ControllerContext {
  /// Objects of the controller with this uid.
  static let byController = "controller"
  static let byNamespace = "namespace"
  /// Pods, ReplicaSets or ControllerRevisions of this namespace that have no controller.
  static let byOrphanage = "orphanage"
  /// Pods that are held until the Job with this key has counted them.
  static let byTrackingJob = "tracking job"
  /// Pods of the node with this name.
  static let byNode = "node"
  /// A DaemonSet's pods on one node, or meant for it, by `DaemonSetPlan.site`.
  static let byDaemonNode: String = "daemon node"
  /// EndpointSlices of the Service whose key (`namespace/name`) this is.
  static let byService = "service"
  /// Volumes, and unbound claims, of the storage class with this name.
  static let byClass = "class"
  /// Volumes of the storage class with this name that name no claim.
  static let byFreeClass: String = "free class"
  /// Pods that use the claim with this key, and volumes that name it.
  static let byClaim = "claim"
  /// Pods to which their node forwards this host port, written as `80/TCP`.
  static let byHostPort: String = "host port"

  /// Every kind gets `byController` and `byNamespace`; some get more.
  static func addIndexes(to informer: Informer) {
    informer.addIndex(byController) { AnyObjectView($0).controllerUID.map { [$0] } ?? [] }
    informer.addIndex(byNamespace) { [AnyObjectView($0).namespace] }
    if [.pods, .replicaSets, .controllerRevisions].contains(informer.type) {
      informer.addIndex(byOrphanage) { object in
        let view = AnyObjectView(object)
        return view.controllerUID == nil ? [view.namespace] : []
      }
    }
    switch informer.type {
    case .pods: addPodIndexes(to: informer)
    case .volumeClaims:
      informer.addIndex(byClass) { VolumeClaimView($0).isBound ? [] : [VolumeClaimView($0).className] }
    case .volumes:
      informer.addIndex(byClass) { [VolumeView($0).className] }
      informer.addIndex(byFreeClass) { VolumeView($0).claim.isNull ? [VolumeView($0).className] : [] }
      informer.addIndex(byClaim) { [VolumeView($0).claimKey.description] }
    case .endpointSlices:
      informer.addIndex(byService) { slice in
        let view = AnyObjectView(slice)
        return view.labels[EndpointSlices.serviceLabel].string.map { ["\(view.namespace)/\($0)"] } ?? []
      }
    default: break
    }
  }

  private static func addPodIndexes(to pods: Informer) {
    pods.addIndex(byClaim) { pod in
      let view = PodView(pod)
      return view.claims.map { "\(view.namespace)/\($0.claim)" }
    }
    pods.addIndex(byTrackingJob) { pod in
      let view = AnyObjectView(pod)
      return JobController.trackingJob(of: view).map { ["\(view.namespace)/\($0)"] } ?? []
    }
    pods.addIndex(byDaemonNode) { DaemonSetPlan.site(of: PodView($0)).map { [$0] } ?? [] }
    pods.addIndex(byHostPort) { PodView($0).declaredPorts.map(\.port) }
    pods.addIndex(byNode) { pod in
      let node = PodView(pod).nodeName
      return node.isEmpty ? [] : [node]
    }
  }
}

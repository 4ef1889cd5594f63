import KubeAPI
import KubeClient

/// A second ServiceCIDR that comes and goes while Services ask for its addresses.
enum ServiceRanges {
  private static let prefix: String = "10.97.0."

  static var range: Value { Manifest.object("more", ["cidrs": [Value(prefix + "0/29")]]) }

  static func service(_ number: Int) -> Value {
    Manifest.object("fixed-\(number)", ["clusterIP": Value("\(prefix)\(number)"), "ports": [["port": 80]]])
  }

  /// The Services that have an address of the range.
  static func holders(in state: ClusterState) -> [AnyObjectView] {
    state.all("Service").filter { $0.spec["clusterIP"].string?.hasPrefix(prefix) == true }
  }

  /// A range that waited for its finalizer outlasts its Services. An API server whose cache lags may still give an
  /// address to a new Service, so only those from before the deletion count.
  static func check(_ write: Write, _ state: ClusterState, _ story: Story) {
    guard write.kind == "ServiceCIDR", write.isRemoval, let deletion: Write = state.deletion(of: write.object.uid),
      deletion.old["metadata"]["finalizers"].strings.contains("networking.k8s.io/service-cidr-finalizer")
    else { return }
    for service in holders(in: state) {
      let isLater: Bool = state.history(of: service.uid).allSatisfy { $0.revision > deletion.revision }
      story.check(isLater, .reasons, write.object, "is gone while the Service \(service.name) has one of its addresses")
    }
  }
}

extension User {
  func useServiceRange() async throws {
    // A range that is deleted and recreated at once is often still there, which must not end the visit.
    try? await toggle(.serviceCIDRs, ServiceRanges.range, deletesOneIn: 3)
    try await toggle(.services, ServiceRanges.service(pick(1, 2)))
  }
}

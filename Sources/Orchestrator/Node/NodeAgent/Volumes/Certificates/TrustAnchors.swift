import Containers
import KubeAPI
import TextFiles

/// The file that a `clusterTrustBundle` projection shows. Pure.
enum TrustAnchors {
  /// The certificates of the selected bundles, each once and without comments. They are sorted, so that the file
  /// changes only when the set does.
  ///
  /// - Parameter bundles: all ClusterTrustBundles.
  static func text(for source: Value, among bundles: [Value]) throws -> String {
    let selected: [Value]
    let absence: String
    if let name: String = source["name"].string {
      selected = bundles.filter { $0["metadata"]["name"] == source["name"] }
      absence = "while getting ClusterTrustBundle: clustertrustbundle.certificates.k8s.io \(quoted(name)) not found"
    } else if source["signerName"].string != nil {
      // An absent selector matches nothing, and an empty one everything.
      let selector: LabelSelector = try source.find("labelSelector").map(LabelSelector.init(object:)) ?? .nothing
      selected = bundles.filter {
        $0["spec"]["signerName"] == source["signerName"] && selector.matches($0["metadata"]["labels"])
      }
      absence = "combination of signerName and labelSelector matched zero ClusterTrustBundles"
    } else {
      throw PreparationError("ClusterTrustBundle projection requires either name or signerName to be set")
    }
    guard !selected.isEmpty || source["optional"] == true else { throw PreparationError(absence) }
    let certificates: [String] = selected.flatMap { PEM.certificates(in: $0["spec"]["trustBundle"].string ?? "") }
    return Set(certificates).sorted().joined()
  }
}

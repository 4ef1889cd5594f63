import KubeAPI

/// The claim that stands for a pod's extended resources on a node where DRA drivers serve them. Source: KEP-5004.
struct ExtendedResourceClaim: Sendable {
  /// The claim to create. It doesn't exist in the API server yet.
  let claim: ResourceClaimView
  /// The pod's `status.extendedResourceClaimStatus`, which gives each container its requests.
  let podStatus: Value

  /// The name is the same for each attempt, so a creation whose answer was lost makes no second claim.
  static func name(for pod: PodView) -> String {
    var stem: Substring = pod.name.prefix(200)
    if stem.last == "." { stem.removeLast() }
    return pod.extendedResourceClaimName ?? "\(stem)-extended-resources-\(pod.uid.prefix(8))"
  }

  /// - Parameter classes: the DeviceClass's name for each resource.
  init(for pod: PodView, classes: [String: String]) {
    let containers: [Value] = pod.initContainers + pod.containers
    var (requests, mappings): ([Value], [Value]) = ([], [])
    for (resource, className) in classes.sorted(by: <) {
      func requestName(_ index: Int) -> Value {
        Value(
          "container-\(index)-request-\(containers[index]["resources"]["requests"].members.count { $0.key < resource })"
        )
      }
      for (index, share) in Self.shares(of: resource, in: pod).enumerated() {
        let exactly: Value = [
          "deviceClassName": Value(className), "allocationMode": "ExactCount", "count": Value(share.own),
        ]
        if share.own > 0 { requests.append(["name": requestName(index), "exactly": exactly]) }
        mappings += share.sources.map {
          ["containerName": containers[index]["name"], "resourceName": Value(resource), "requestName": requestName($0)]
        }
      }
    }
    let owner: OwnerReference = OwnerReference(apiVersion: "v1", kind: "Pod", name: pod.name, uid: pod.uid)
    let metadata: Value = [
      "name": Value(Self.name(for: pod)), "namespace": Value(pod.namespace), "ownerReferences": [owner.value],
      "annotations": [ResourceClaimView.extendedResourceKey: "true"],
    ]
    claim = ResourceClaimView(["metadata": metadata, "spec": ["devices": ["requests": .array(requests)]]])
    podStatus = ["resourceClaimName": metadata["name"], "requestMappings": .array(mappings)]
  }

  /// For each container: the device count of its own request, and the indexes of the containers whose requests it uses.
  ///
  /// An init container reuses the devices of the containers that start after it. Any further devices that init
  /// containers need go into one request, which they use in turn.
  private static func shares(of resource: String, in pod: PodView) -> [(own: Int64, sources: [Int])] {
    let containers: [Value] = pod.initContainers + pod.containers
    var lacking: [Int64] = containers.map { $0["resources"]["requests"][resource].quantity?.value ?? 0 }
    var shares: [(own: Int64, sources: [Int])] = containers.indices.map {
      ($0 >= pod.initContainers.count || containers[$0]["restartPolicy"] == "Always" ? lacking[$0] : 0, [])
    }
    for index in containers.indices {
      for source in index..<containers.count where lacking[index] > 0 && shares[source].own > 0 {
        lacking[index] -= shares[source].own
        shares[index].sources.append(source)
      }
    }
    if let most: Int64 = lacking.max(), most > 0, let largest: Int = lacking.firstIndex(of: most) {
      shares[largest].own = most
      for index in containers.indices where lacking[index] > 0 { shares[index].sources.append(largest) }
    }
    return shares
  }
}

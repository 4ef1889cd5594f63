/// The API objects that a pod refers to.
///
/// The Node authorizer lets a node read these objects, and admission keeps them out of the mirror pods that a node
/// creates. Both use this one list, because a reference that only the authorizer knew would let a node read anything.
public struct PodReferences: Sendable, Equatable {
  /// The raw values are the names in URLs and in error messages.
  public enum Resource: String, Sendable {
    case serviceAccounts = "serviceaccounts"
    case secrets
    case configMaps = "configmaps"
    case resourceClaims = "resourceclaims"
    case volumeClaims = "persistentvolumeclaims"
    case csiDrivers = "csidrivers"
    case endpoints
    case trustBundles = "clustertrustbundles"
    case podCertificates = "podcertificates"
  }

  /// The part of the pod that holds a reference. `list` is `initContainers`, `containers` or `ephemeralContainers`.
  public enum Origin: Sendable, Equatable {
    /// `serviceAccountName` or `resourceClaims`.
    case spec
    case imagePullSecrets(index: Int)
    case env(list: String, container: String, variable: String)
    case envFrom(list: String, container: String)
    /// `source` is the volume's kind, such as `secret`, `projected` or `csi`.
    case volume(source: String)
  }

  public struct Reference: Sendable, Equatable {
    public let resource: Resource
    /// Empty if the pod uses the resource without naming an object, as with a projected token.
    public let name: String
    public let origin: Origin
  }

  /// In this order: the service account, volumes, containers, pull secrets, ResourceClaims.
  public private(set) var all: [Reference] = []

  public var secrets: Set<String> { names(of: .secrets) }
  public var configMaps: Set<String> { names(of: .configMaps) }

  public func names(of resource: Resource) -> Set<String> {
    Set(all.lazy.filter { $0.resource == resource && !$0.name.isEmpty }.map(\.name))
  }

  public init(of pod: PodView) {
    let spec: Value = pod.object["spec"]
    add(.serviceAccounts, spec["serviceAccountName"], .spec)
    for volume in spec["volumes"].elements {
      for member in volume.members where member.key != "name" { add(volume: member.value, source: member.key) }
    }
    for (_, claim, isOwn) in pod.claims {
      let origin: Origin = .volume(source: isOwn ? "ephemeral" : "persistentVolumeClaim")
      all.append(Reference(resource: .volumeClaims, name: claim, origin: origin))
    }
    for list in ["initContainers", "containers", "ephemeralContainers"] {
      for container in spec[list].elements { add(container: container, list: list) }
    }
    for (index, secret) in spec["imagePullSecrets"].elements.enumerated() {
      add(.secrets, secret["name"], .imagePullSecrets(index: index))
    }
    for claim in pod.resourceClaims {
      all.append(Reference(resource: .resourceClaims, name: claim.claimName ?? "", origin: .spec))
    }
    add(.resourceClaims, Value(pod.extendedResourceClaimName), .spec)
  }

  /// The references of a pod's `spec`. The names of generated claims need the whole pod: see ``init(of:)``.
  public init(_ spec: Value) { self.init(of: PodView(["spec": spec])) }

  /// Only the objects whose content these volumes show as files, without the credentials of storage drivers.
  public init(volumes: Value) {
    for volume in volumes.elements {
      for source in ["secret", "configMap", "projected"] { add(volume: volume[source], source: source) }
    }
  }

  private mutating func add(volume: Value, source: String) {
    let origin: Origin = .volume(source: source)
    switch source {
    case "secret", "azureFile": add(.secrets, volume["secretName"], origin)
    case "configMap": add(.configMaps, volume["name"], origin)
    case "glusterfs": add(.endpoints, volume["endpoints"], origin)
    case "csi":
      add(.secrets, volume["nodePublishSecretRef"]["name"], origin)
      add(.csiDrivers, volume["driver"], origin)
    case "projected":
      for projection in volume["sources"].elements {
        add(.secrets, projection["secret"]["name"], origin)
        add(.configMaps, projection["configMap"]["name"], origin)
        for (field, resource) in Self.unnamedProjections where projection.has(field) {
          all.append(Reference(resource: resource, name: "", origin: origin))
        }
      }
    // The in-tree storage drivers, such as iscsi and rbd, all use this field.
    default: add(.secrets, volume["secretRef"]["name"], origin)
    }
  }

  private static let unnamedProjections: [(field: String, resource: Resource)] = [
    ("serviceAccountToken", .serviceAccounts), ("clusterTrustBundle", .trustBundles),
    ("podCertificate", .podCertificates),
  ]

  private mutating func add(container: Value, list: String) {
    let name: String = container["name"].string ?? ""
    for variable in container["env"].elements where variable.has("valueFrom") {
      let origin: Origin = .env(list: list, container: name, variable: variable["name"].string ?? "")
      add(.secrets, variable["valueFrom"]["secretKeyRef"]["name"], origin)
      add(.configMaps, variable["valueFrom"]["configMapKeyRef"]["name"], origin)
    }
    for source in container["envFrom"].elements {
      add(.secrets, source["secretRef"]["name"], .envFrom(list: list, container: name))
      add(.configMaps, source["configMapRef"]["name"], .envFrom(list: list, container: name))
    }
  }

  private mutating func add(_ resource: Resource, _ name: Value, _ origin: Origin) {
    guard let name: String = name.string, !name.isEmpty else { return }
    all.append(Reference(resource: resource, name: name, origin: origin))
  }
}

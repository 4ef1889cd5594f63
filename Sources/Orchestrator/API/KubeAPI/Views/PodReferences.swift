/// The secrets and config maps of its namespace that a pod uses, by name.
///
/// | where | secrets | config maps |
/// |---|---|---|
/// | volumes, and the sources of projected ones | `secret` | `configMap` |
/// | `env` and `envFrom` of every container | `secretKeyRef`, `secretRef` | `configMapKeyRef`, `configMapRef` |
/// | `imagePullSecrets` | all | |
public struct PodReferences: Sendable, Equatable {
  public private(set) var secrets: Set<String> = []
  public private(set) var configMaps: Set<String> = []

  /// All that a pod's `spec` names.
  public init(_ spec: Value) {
    self.init(volumes: spec["volumes"])
    for reference in spec["imagePullSecrets"].elements { add(secret: reference["name"], configMap: .null) }
    for list in ["initContainers", "containers", "ephemeralContainers"] {
      for container in spec[list].elements {
        for variable in container["env"].elements {
          let source = variable["valueFrom"]
          add(secret: source["secretKeyRef"]["name"], configMap: source["configMapKeyRef"]["name"])
        }
        for source in container["envFrom"].elements {
          add(secret: source["secretRef"]["name"], configMap: source["configMapRef"]["name"])
        }
      }
    }
  }

  /// What volumes show.
  public init(volumes: Value) {
    for volume in volumes.elements {
      add(secret: volume["secret"]["secretName"], configMap: volume["configMap"]["name"])
      for source in volume["projected"]["sources"].elements {
        add(secret: source["secret"]["name"], configMap: source["configMap"]["name"])
      }
    }
  }

  private mutating func add(secret: Value, configMap: Value) {
    if let name = secret.string { secrets.insert(name) }
    if let name = configMap.string { configMaps.insert(name) }
  }
}

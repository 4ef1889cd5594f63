import KubeAPI

extension Explanation {
  /// Explains how the pod would be scheduled if it had no node yet, from listed cluster objects.
  ///
  /// - Parameter claims: the PersistentVolumeClaims of the pod's namespace.
  public init(
    anew pod: PodView, nodes: [Value], pods: [Value], namespaces: [Value], budgets: [Value], claims: [Value],
    volumes: [Value], classes: [Value], catalog: StorageCatalog = StorageCatalog(), devices: DynamicResources? = nil,
    spreadGroup: SpreadGroup? = nil, version: KubernetesVersion = .newest
  ) {
    func named(_ name: String) -> (Value) -> Bool { { AnyObjectView($0).name == name } }
    var storage = PodStorage(
      of: pod, claim: { claims.first(where: named($0)) }, volume: { volumes.first(where: named($0)) },
      volumesOfClass: { name in volumes.filter { VolumeView($0).className == name } },
      storageClass: { classes.first(where: named($0)) })
    storage.catalog = catalog
    var unbound = pod.object
    unbound["spec"]["nodeName"] = .null
    let others = pods.filter { AnyObjectView($0).uid != pod.uid }
    var snapshot: ClusterSnapshot = ClusterSnapshot(
      nodes: nodes, pods: others, namespaces: namespaces, storage: storage)
    (snapshot.devices, snapshot.spreadGroup, snapshot.version) = (devices, spreadGroup, version)
    self.init(PodView(unbound), snapshot, budgets: budgets)
  }
}

import KubeAPI

/// Keeps an Ingress's copy equal to its ConfigMaps while they exist, and unchanged once one of them is gone.
///
/// An Ingress records which ConfigMaps it follows. A second installation of ingress-nginx therefore doesn't close the
/// first one's sites, and the order in which both are removed doesn't open any.
extension NginxConfigMap {
  /// The annotation that lists an Ingress's ConfigMaps, each as `NAMESPACE/NAME`.
  public static let sourcesAnnotation: String = "martlet.io/nginx-configmaps"

  /// Whether an Ingress may follow a ConfigMap. An Ingress's author can name any, and would read it in the copy.
  public static func isFollowable(_ configMap: Value) -> Bool {
    let view: AnyObjectView = AnyObjectView(configMap)
    return isUsualName(view.name) || view.labels["app.kubernetes.io/name"] == "ingress-nginx"
  }

  /// Brings an Ingress's copy up to date. An Ingress of a usual class that follows no ConfigMap takes the usual ones.
  public static func follow(_ configMaps: () -> [Value], in ingress: inout Value, among classes: [Value]) {
    let view: IngressView = IngressView(ingress)
    guard let listed: String = view.annotations[sourcesAnnotation].string else {
      guard let name: String = view.className, isUsualClass(name, among: classes) else { return }
      let usual: [AnyObjectView] = configMaps().map(AnyObjectView.init).filter {
        namespaces.contains($0.namespace) && isUsualName($0.name)
      }
      return adopt(usual.map(\.object), in: &ingress)
    }
    let keys: Set<String> = ForeignAnnotations.list(listed)
    let found: [Value] = configMaps().filter { isFollowable($0) && keys.contains(AnyObjectView($0).key) }
    if !found.isEmpty, found.count == keys.count { NginxConfigMap(found).annotate(&ingress) }
  }

  /// Gives an Ingress its first copy, and records the ConfigMaps.
  public static func adopt(_ configMaps: [Value], in ingress: inout Value) {
    if configMaps.isEmpty { return }
    let keys: [String] = Set(configMaps.map { AnyObjectView($0).key }).sorted()
    ingress["metadata"]["annotations"][sourcesAnnotation] = Value(keys.joined(separator: ","))
    NginxConfigMap(configMaps).annotate(&ingress)
  }

  /// Carries the copy over a full update from a manifest. A client that sends the list of ConfigMaps has seen the copy,
  /// so its changes to the copy are deliberate.
  public static func keepCopy(of old: Value, in ingress: inout Value) {
    let sources: Value = AnyObjectView(old).annotations[sourcesAnnotation]
    guard !sources.isNull, ingress["metadata"]["annotations"].setDefault(sourcesAnnotation, to: sources) else { return }
    for (key, value) in copy(in: old) { ingress["metadata"]["annotations"].setDefault(key, to: value) }
  }
}

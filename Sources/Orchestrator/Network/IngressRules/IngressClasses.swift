import KubeAPI

/// Which Ingresses are Martlet's, by the cluster's IngressClasses. The API server, the controller and the nodes all ask
/// here.
public struct IngressClasses: Sendable {
  public static let name = "martlet"
  public static let controller = "martlet.io/ingress"
  private static let defaultAnnotation = "ingressclass.kubernetes.io/is-default-class"
  /// On our class while another one has taken its place as the default.
  private static let asideAnnotation = "martlet.io/stepped-aside"

  private let classes: [AnyObjectView]

  public init(_ classes: [Value]) { self.classes = classes.map(AnyObjectView.init) }

  public func contains(_ name: String) -> Bool { classes.contains { $0.name == name } }

  /// Whether another controller's class is the default.
  public var hasForeignDefault: Bool { classes.contains { Self.isDefault($0) && !Self.isOurs($0) } }

  public func serves(_ ingress: IngressView) -> Bool { serves(className: ingress.className) }

  /// Any class that names our controller counts. Until the class `martlet` is made, it counts as it will be.
  public func serves(className: String?) -> Bool {
    guard let name = className else {
      return !hasForeignDefault && (classes.contains(where: Self.isDefault) || !contains(Self.name))
    }
    return classes.first { $0.name == name }.map(Self.isOurs) ?? (name == Self.name)
  }

  /// The class `martlet` as it should be written; nil if it is right. It gives up being the default for another class,
  /// and takes that back when the other goes. If an operator took the mark away, it stays away.
  public var update: Value? {
    let isAside = classes.contains { Self.isDefault($0) && $0.name != Self.name }
    let (present, absent) =
      isAside ? (Self.asideAnnotation, Self.defaultAnnotation) : (Self.defaultAnnotation, Self.asideAnnotation)
    guard let own = classes.first(where: { $0.name == Self.name }) else {
      var created: Value = [
        "kind": "IngressClass", "apiVersion": "networking.k8s.io/v1", "metadata": ["name": Value(Self.name)],
        "spec": ["controller": Value(Self.controller)],
      ]
      created["metadata"]["annotations"][present] = "true"
      return created
    }
    guard Self.isOurs(own), own.annotations[absent] == "true" else { return nil }
    var changed = own.object
    _ = changed["metadata"]["annotations"].remove(absent)
    changed["metadata"]["annotations"][present] = "true"
    return changed
  }

  private static func isOurs(_ view: AnyObjectView) -> Bool { view.object["spec"]["controller"].string == controller }
  private static func isDefault(_ view: AnyObjectView) -> Bool { view.annotations[defaultAnnotation] == "true" }
}

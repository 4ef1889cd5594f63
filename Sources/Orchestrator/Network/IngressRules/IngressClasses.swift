import KubeAPI

/// Decides from the cluster's IngressClasses which Ingresses Martlet serves. The API server, the controller and the
/// nodes all use this type.
public struct IngressClasses: Sendable {
  public static let name = "martlet"
  public static let controller = "martlet.io/ingress"
  public static let defaultAnnotation = "ingressclass.kubernetes.io/is-default-class"
  /// The annotation that marks our class while another class has replaced it as the default.
  private static let asideAnnotation = "martlet.io/stepped-aside"
  /// The annotation of our class that lists the Services that may take the built-in Ingress's ports.
  public static let yieldAnnotation: String = "martlet.io/yield-ports-to"

  /// The IngressClass `martlet` without the default annotation, so that it serves only the Ingresses that name it.
  public static let plainClass: Value = [
    "kind": "IngressClass", "apiVersion": "networking.k8s.io/v1", "metadata": ["name": Value(name)],
    "spec": ["controller": Value(controller)],
  ]

  private let classes: [AnyObjectView]

  public init(_ classes: [Value]) { self.classes = classes.map(AnyObjectView.init) }

  public func contains(_ name: String) -> Bool { classes.contains { $0.name == name } }

  /// The IngressClass `martlet`; null while it doesn't exist.
  public var own: Value { classes.first { $0.name == Self.name }?.object ?? .null }

  /// The Services, as `namespace/name`, that may take the built-in Ingress's ports.
  public var yieldsPortsTo: [String] {
    AnnotationReader.items(own["metadata"]["annotations"][Self.yieldAnnotation].string ?? "")
  }

  /// Whether a change of a class may change which Ingresses Martlet serves. A class's controller is immutable.
  ///
  /// - Parameter versions: the class, and for an update also its previous version.
  public static func affectsIngresses(_ versions: [Value]) -> Bool {
    Set(versions.map { isDefault(AnyObjectView($0)) }).count == versions.count
  }

  /// Whether another controller's class is the default.
  public var hasForeignDefault: Bool { classes.contains { Self.isDefault($0) && !Self.isOurs($0) } }

  public func serves(_ ingress: IngressView) -> Bool { serves(className: ingress.className) }

  /// Whether Martlet serves Ingresses of this class. Any class that names our controller counts. Until the class
  /// `martlet` is created, it is treated as if it already existed.
  public func serves(className: String?) -> Bool {
    guard let name = className else {
      return !hasForeignDefault && (classes.contains(where: Self.isDefault) || !contains(Self.name))
    }
    return classes.first { $0.name == name }.map(Self.isOurs) ?? (name == Self.name)
  }

  /// The IngressClass `martlet` as it should be written; nil if it needs no change. It stops being the default while
  /// another class is the default, and becomes the default again afterwards. If an operator has removed the default
  /// annotation, the annotation is not restored.
  public var update: Value? {
    let isAside = classes.contains { Self.isDefault($0) && $0.name != Self.name }
    let (present, absent) =
      isAside ? (Self.asideAnnotation, Self.defaultAnnotation) : (Self.defaultAnnotation, Self.asideAnnotation)
    guard let own = classes.first(where: { $0.name == Self.name }) else {
      var created: Value = Self.plainClass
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

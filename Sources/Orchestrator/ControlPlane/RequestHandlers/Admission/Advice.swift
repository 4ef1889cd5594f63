import CommonKinds
import IngressRules
import KubeAPI
import KubeKinds
import KubeSchema

extension Admission {
  /// Tells an author what is odd about an object: about the pods that it is or makes, most of all.
  ///
  /// - Parameter old: null for a new object.
  func advise(
    on object: Value, from old: Value, of resource: ResourceDefinition, subresource: String, _ warnings: Warnings?
  ) {
    guard let warnings, subresource.isEmpty else { return }
    let name = object["metadata"]["name"].string ?? ""
    if resource.structure != nil {
      let known = old["metadata"]["finalizers"].strings
      let vague = object["metadata"]["finalizers"].strings.filter {
        !known.contains($0) && !Names.isQualifiedFinalizer($0)
      }
      return warnings.add(
        vague.sorted().map {
          "metadata.finalizers: \(quoted($0)): prefer a domain-qualified finalizer name "
            + ($0.contains(".") ? "including a path (/) " : "")
            + "to avoid accidental conflicts with other finalizer writers"
        })
    }
    if old.isNull || !resource.isPod { warnings.add(resource.warnings(about: object)) }
    if resource.groupResource == GroupResource(group: "", resource: "pods") {
      // Programs change pods, often; people make them.
      guard old.isNull else { return }
      warnings.add(Self.hostnameProblems(name, "the Pod's hostname") + PodWarnings.about(object))
      return
    }
    if resource.kind.group == "apiextensions.k8s.io" {
      return warnings.add(SchemaFormats.warnings(about: object, from: old))
    }
    if resource.groupResource == GroupResource(group: "networking.k8s.io", resource: "ingresses") {
      let annotation = "kubernetes.io/ingress.class"
      if old.isNull, object["metadata"]["annotations"].has(annotation), object["spec"]["ingressClassName"].isNull {
        warnings.add(["annotation \(quoted(annotation)) is deprecated, please use 'spec.ingressClassName' instead"])
      }
      let ingress = IngressView(object)
      if IngressClasses(ingressClasses()).serves(ingress) {
        warnings.add(
          IngressSettings(ingress).problems.map { String($0.message.prefix(Warnings.Limits.characters / 2)) })
      }
      return
    }
    warnings.add(PodWarnings.about(object, ofKind: resource.kind.kind))
    guard let template = Self.template(of: object, resource),
      old.isNull || template != Self.template(of: old, resource)
    else { return }
    let path =
      switch resource.plural {
      case "podtemplates": FieldPath("template")
      case "cronjobs": FieldPath("spec.jobTemplate.spec.template")
      default: FieldPath("spec.template")
      }
    if old.isNull, resource.plural != "podtemplates" {
      warnings.add(Self.hostnameProblems(name, "Pod names and hostnames"))
    }
    warnings.add(PodWarnings.about(template, at: path))
  }

  /// A name with dots is good for an object, and makes a host another one than it looks.
  private static func hostnameProblems(_ name: String, _ use: String) -> [String] {
    let problems = Names.labelProblems(name)
    if problems.isEmpty { return [] }
    return [
      "metadata.name: this is used in \(use), which can result in surprising behavior; a DNS label is recommended: "
        + "[\(problems.joined(separator: " "))]"
    ]
  }
}

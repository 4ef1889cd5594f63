import CommonKinds
import KubeAPI
import KubeSchema
import Primitives

// Kinds of networking.k8s.io, which controllers of the user's choice act on.

struct IngressStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasStatus = true
  let hasGeneration = true

  func prepareForCreate(_ ingress: inout Value) {
    standardPrepareForCreate(&ingress)
    ingress["status"] = ["loadBalancer": [:]]
  }

  func validate(_ ingress: Value) -> [FieldError] {
    var errors = problems(in: ingress["spec"], FieldPath("spec"))
    let key = "kubernetes.io/ingress.class"
    let (old, new) = (ingress["metadata"]["annotations"][key], ingress["spec"]["ingressClassName"])
    if !old.isNull, !new.isNull, old != new {
      errors.append(
        .invalid(FieldPath("annotations").child(key), old, "must match `ingressClassName` when both are specified"))
    }
    return errors
  }

  func validateUpdate(_ ingress: Value, from old: Value) -> [FieldError] {
    problems(in: ingress["spec"], FieldPath("spec"))
  }

  func validateStatusUpdate(_ ingress: Value, from old: Value) -> [FieldError] {
    PodValidation.loadBalancerProblems(ingress)
  }

  private func problems(in spec: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    if spec["rules"].isEmpty, spec["defaultBackend"].isNull {
      errors.append(.invalid(path, .null, "either `defaultBackend` or `rules` must be specified"))
    }
    if !spec["defaultBackend"].isNull {
      errors += problems(ofBackend: spec["defaultBackend"], path.child("defaultBackend"))
    }
    for (index, rule) in spec["rules"].elements.enumerated() {
      let path = path.child("rules").index(index)
      let host = path.child("host")
      if IPAddress.isValid(rule["host"].string ?? "") {
        errors.append(.invalid(host, rule["host"], "must be a DNS name, not an IP address"))
      }
      if !rule["host"].isEmpty { errors += problems(ofHost: rule["host"], host) }
      guard !rule["http"].isNull else { continue }
      let paths = path.child("http").child("paths")
      if rule["http"]["paths"].isEmpty { errors.append(.required(paths)) }
      for (index, item) in rule["http"]["paths"].elements.enumerated() {
        errors += problems(ofPath: item, paths.index(index))
      }
    }
    for (index, tls) in spec["tls"].elements.enumerated() {
      let path = path.child("tls").index(index)
      for (index, host) in tls["hosts"].elements.enumerated() {
        errors += problems(ofHost: host, path.child("hosts").index(index))
      }
      errors += problems(ofName: tls["secretName"], path.child("secretName"))
    }
    return errors.all + problems(ofName: spec["ingressClassName"], path.child("ingressClassName"))
  }

  /// Of another object's name, where there is one.
  private func problems(ofName name: Value, _ path: FieldPath) -> [FieldError] {
    name.isEmpty ? [] : Names.subdomainProblems(name.string ?? "").map { .invalid(path, name, $0) }
  }

  private func problems(ofHost host: Value, _ path: FieldPath) -> [FieldError] {
    let name = host.string ?? ""
    return (name.contains("*") ? Names.wildcardProblems(name) : Names.subdomainProblems(name))
      .map { .invalid(path, host, $0) }
  }

  private func problems(ofPath item: Value, _ path: FieldPath) -> [FieldError] {
    let types = ["Exact", "ImplementationSpecific", "Prefix"]
    let text = item["path"].string ?? ""
    var errors: [FieldError] = []
    func note(_ problem: String) { errors.append(.invalid(path.child("path"), .string(text), problem)) }
    switch item["pathType"].string {
    case nil: return [.required(path.child("pathType"), "pathType must be specified")]
    case "ImplementationSpecific":
      if !text.isEmpty, !text.hasPrefix("/") { note("must be an absolute path") }
    case "Exact", "Prefix":
      if !text.hasPrefix("/") { note("must be an absolute path") }
      for part in ["//", "/./", "/../", "%2f", "%2F"] where text.utf8.contains(part.utf8) {
        note("must not contain '\(part)'")
      }
      for end in ["/..", "/."] where text.hasSuffix(end) { note("cannot end with '\(end)'") }
    default: errors.append(.notSupported(path.child("pathType"), item["pathType"], types))
    }
    return errors + problems(ofBackend: item["backend"], path.child("backend"))
  }

  private func problems(ofBackend backend: Value, _ path: FieldPath) -> [FieldError] {
    let (service, resource) = (backend["service"], backend["resource"])
    switch (service.isNull, resource.isNull) {
    case (false, false): return [.invalid(path, "", "cannot set both resource and service backends")]
    case (true, true): return [.invalid(path, "", "resource or service backend is required")]
    case (true, false):
      var validation = PodValidation()
      let path = path.child("resource")
      validation.optional(resource["apiGroup"], path.child("apiGroup"), rule: TextRule.subdomain)
      for key in ["kind", "name"] {
        validation.required(resource[key], path.child(key), rule: Names.pathSegmentProblems)
      }
      return validation.errors.all
    case (false, true): break
    }
    let (name, port, place) = (service["name"], service["port"], path.child("service"))
    var validation = PodValidation()
    if name.isEmpty {
      validation.errors.append(.required(place.child("name")))
    } else {
      validation.check(name, place.child("name")) {
        CommonStrategy.service.at(version).nameProblems($0, isPrefix: false)
      }
    }
    let hasNumber = port["number"].integer ?? 0 != 0
    switch (port["name"].isEmpty, hasNumber) {
    case (false, true): validation.errors.append(.invalid(path, "", "cannot set both port name & port number"))
    case (true, false): validation.errors.append(.required(path, "port name or number is required"))
    case (true, true): validation.port(port["number"], place.child("port").child("number"))
    case (false, false):
      validation.errors += Names.portNameProblems(port["name"].string ?? "").map {
        .invalid(place.child("port").child("name"), port["name"], $0)
      }
    }
    return validation.errors.all
  }
}

/// Which controller serves the ingresses that name the class.
struct IngressClassStrategy: ResourceStrategy {
  let hasGeneration = true

  private static let path = FieldPath("spec").child("controller")
  private static let controllerLength = 250

  func validate(_ object: Value) -> [FieldError] {
    Self.problems(ofController: object["spec"]["controller"].string ?? "")
      + Self.problems(ofParameters: object["spec"]["parameters"], FieldPath("spec").child("parameters"))
  }

  private static func problems(ofController controller: String) -> [FieldError] {
    if controller.isEmpty { return [.required(Self.path)] }
    var errors: [FieldError] = []
    if controller.utf8.count > Self.controllerLength {
      errors.append(.tooLong(Self.path, limit: Self.controllerLength))
    }
    let parts = controller.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
    guard parts.count == 2, !parts[0].isEmpty, !parts[1].isEmpty else {
      errors.append(
        .invalid(
          Self.path, .string(controller),
          "must be a domain-prefixed path (such as \"acme.io/foo\")"))
      return errors
    }
    let domain = String(parts[0])
    return errors + Names.subdomainProblems(domain).map { .invalid(Self.path, .string(domain), $0) }
  }

  /// Of the object that says more about the class, where there is one.
  private static func problems(ofParameters parameters: Value, _ path: FieldPath) -> [FieldError] {
    if parameters.isNull { return [] }
    var errors: [FieldError] = []
    if !parameters["apiGroup"].isNull {
      errors += Names.subdomainProblems(parameters["apiGroup"].string ?? "").map {
        .invalid(path.child("apiGroup"), parameters["apiGroup"], $0)
      }
    }
    for key in ["kind", "name"] {
      let value = parameters[key]
      errors +=
        value.isEmpty
        ? [.required(path.child(key), "\(key) is required")]
        : Names.pathSegmentProblems(value.string ?? "").map { .invalid(path.child(key), value, $0) }
    }
    let namespace = parameters["namespace"]
    let place = path.child("namespace")
    switch parameters["scope"] {
    case "Namespace" where namespace.isNull:
      errors.append(.required(place, "`parameters.scope` is set to 'Namespace'"))
    case "Namespace":
      errors += Names.labelProblems(namespace.string ?? "").map { .invalid(place, namespace, $0) }
    case "Cluster":
      if !namespace.isNull { errors.append(.forbidden(place, "`parameters.scope` is set to 'Cluster'")) }
    default: errors.append(.notSupported(path.child("scope"), parameters["scope"], ["Cluster", "Namespace"]))
    }
    return errors
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    let controller = object["spec"]["controller"]
    return validate(object)
      + (controller == old["spec"]["controller"]
        ? [] : [.invalid(Self.path, controller, "field is immutable")])
  }
}

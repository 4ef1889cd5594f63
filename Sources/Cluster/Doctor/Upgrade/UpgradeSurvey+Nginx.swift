import IngressRules
import KubeAPI
import KubeClient

extension UpgradeSurvey {
  /// Names the sites to which ingress-nginx's ConfigMap or rate limits will apply, which the previous release ignores.
  func nginxRestrictions() async throws -> [Finding] {
    let (ingresses, classes): ([IngressView], [Value]) = try await servedIngresses()
    var configMaps: [Value] = []
    for namespace in NginxConfigMap.namespaces where isServer && !ingresses.isEmpty {
      configMaps += try await api.list(.configMaps, namespace: namespace, resourceVersion: "0")["items"].elements
    }
    return ingresses.flatMap { Self.nginxRestrictions(of: $0.object, from: configMaps, among: classes) }
  }

  static func nginxRestrictions(of ingress: Value, from configMaps: [Value], among classes: [Value]) -> [Finding] {
    var upgraded: Value = ingress
    NginxConfigMap.follow({ configMaps }, in: &upgraded, among: classes)
    let view: IngressView = IngressView(upgraded)
    var findings: [Finding] = []
    // A copy that the Ingress has already was checked on the first machine.
    let known: [String] = NginxConfigMap.copy(in: ingress).map(\.key)
    let keys: [String] = IngressSettings(view).inheritedRestrictions.filter { !known.contains($0) }
    if !keys.isEmpty {
      let sources: String = view.annotations[NginxConfigMap.sourcesAnnotation].string ?? ""
      let names: String = keys.map { $0.dropFirst(NginxConfigMap.prefix.count) }.joined(separator: ", ")
      findings.append(
        .failure(
          "SiteInheritsRestrictions", "Ingress \(view.key) will inherit \(names) from the ConfigMap \(sources)",
          remedy: "delete the ConfigMap if it is a leftover; or, to serve the site as today, annotate the Ingress with "
            + "\(ForeignAnnotations.waiver)=\(keys.joined(separator: ","))"))
    }
    if NginxAnnotations(view).rateLimits != nil {
      findings.append(
        .failure(
          "SiteGetsRateLimit", "the rate limits of Ingress \(view.key) will be enforced for each client address",
          remedy: "remove its annotations limit-rps, limit-rpm and limit-connections; or check their values, and that "
            + "a load balancer in front is a trusted proxy, and accept the change"))
    }
    return findings
  }
}

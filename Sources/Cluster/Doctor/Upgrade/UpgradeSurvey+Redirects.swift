import IngressRules
import KubeAPI
import KubeClient

extension UpgradeSurvey {
  /// Names the Ingresses whose plain HTTP requests will be redirected to HTTPS.
  func redirects() async throws -> [Finding] {
    guard isServer else { return [] }
    let served: [IngressView] = try await servedIngresses().ingresses
    guard served.contains(where: { !Self.newlyRedirectedHosts(of: $0).isEmpty }) else { return [] }
    var certified: Set<String> = []
    for ingress in served {
      for (secret, hosts) in ingress.certificates where !certified.isSuperset(of: hosts) {
        do {
          _ = try await api.get(.secrets, namespace: ingress.namespace, name: secret)
          certified.formUnion(hosts)
        } catch let error as StatusError where error.code == 404 {
          continue
        }
      }
    }
    let ports: [IngressPorts] = try await list(.nodes).map(IngressPorts.init(node:))
    // Where port 80 has moved too, something in front maps both ports.
    let lacksHTTPS: Bool = ports.contains { $0.http == 80 ? $0.https != 443 : $0.http != 0 && $0.https == 0 }
    return Self.redirects(of: served.map(\.object), certified: certified, lacksHTTPS: lacksHTTPS)
  }

  /// - Parameters:
  ///   - certified: the hosts that have a certificate; an empty string stands for all hosts.
  ///   - lacksHTTPS: whether a node answers plain HTTP, but not at the port to which the redirect leads.
  static func redirects(of ingresses: [Value], certified: Set<String>, lacksHTTPS: Bool) -> [Finding] {
    ingresses.map(IngressView.init).compactMap { ingress -> Finding? in
      let hosts: [String] = newlyRedirectedHosts(of: ingress)
      guard !hosts.isEmpty else { return nil }
      let keys: String = IngressSettings(ingress).httpsDemand.causes.joined(separator: ",")
      let annotation: String =
        keys.isEmpty ? "nginx.ingress.kubernetes.io/ssl-redirect=false" : "\(ForeignAnnotations.waiver)=\(keys)"
      let cause: String = "Ingress \(ingress.key) will redirect plain HTTP to HTTPS"
      let remedy: String = "to keep plain HTTP, annotate the Ingress with \(annotation)"
      if lacksHTTPS {
        return .failure("RedirectWithoutHTTPS", cause + ", but not every node serves HTTPS on port 443", remedy: remedy)
      }
      guard let host: String = hosts.first(where: { certified.isDisjoint(with: entries(covering: $0)) }) else {
        return .warning("RedirectsToHTTPS", cause, remedy: remedy)
      }
      return .failure(
        "RedirectWithoutHTTPS", cause + ", but \(host.isEmpty ? "it" : host) has no certificate",
        remedy: "name a certificate's Secret in spec.tls; or, " + remedy)
    }
  }

  /// The entries of `spec.tls[].hosts` that apply to a host.
  private static func entries(covering host: String) -> [String] { ["", host, "*" + host.drop { $0 != "." }] }

  /// The previous release followed only the annotations of ingress-nginx.
  private static func newlyRedirectedHosts(of ingress: IngressView) -> [String] {
    let settings: IngressSettings = IngressSettings(ingress)
    guard !settings.isClosed, !settings.nginx.forcesHTTPS else { return [] }
    let hosts: [String] = ingress.paths.filter { !$0.isACME }.map(\.host) + (ingress.defaultBackend == nil ? [] : [""])
    let withTLS: [String] = hosts.filter { !Set(settings.tlsHosts).isDisjoint(with: entries(covering: $0)) }
    let before: [String] = settings.nginx.redirectsToHTTPS == true ? withTLS : []
    let after: [String] = settings.httpsScope == .allHosts ? hosts : settings.httpsScope == .hostsWithTLS ? withTLS : []
    return after.filter { !before.contains($0) }
  }
}

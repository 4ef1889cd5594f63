import APICensus
import ClusterHealth
import IngressRules
import KubeAPI
import KubeClient
import KubeSchema
import Primitives
import RequestHandlers

/// Finds the faults that no pod or node shows, as far as the user may read the objects.
extension PageEndpoints {
  /// How long before a certificate's end the verdict warns. cert-manager and certbot renew 30 days before.
  private static let expiryNotice: Duration = .seconds(14 * 86_400)

  private func objects(_ resource: String, in namespace: String = "", by user: UserInfo) async -> [AnyObjectView] {
    ((try? await list(resource, in: namespace, by: user).objects) ?? []).map { AnyObjectView($0.valueWithoutManagers) }
  }

  func faults(in namespace: String, for user: UserInfo) async -> [ClusterFault] {
    let now: Timestamp = .now
    var found: [ClusterFault] = await objects("leases.coordination.k8s.io", in: "kube-system", by: user)
      .compactMap { .ofLeader($0, now: now) }
    func events(_ reasons: String..., in namespace: String) async -> [Value] {
      ((try? await list("events", in: namespace, by: user).objects) ?? [])
        .filter { reasons.contains($0.fields["reason"] ?? "") }.map(\.valueWithoutManagers)
    }
    found += ClusterFault.ofManifests(
      await events("ApplyManifestFailed", "ManifestRecovered", in: "kube-system"), now: now)
    found += ClusterFault.ofUpstreamDNS(
      await events(UpstreamOutage.began, UpstreamOutage.ended, in: "default"), now: now)
    if namespace.isEmpty {
      found += await objects("namespaces", by: user).compactMap { .ofNamespace($0, now: now) }
    } else {
      do {
        let own: Value? = try await reader.find("", "namespaces", "", namespace)
        found += [own.map { .ofNamespace(AnyObjectView($0), now: now) } ?? .missing(namespace: namespace)].compactMap(
          \.self)
      } catch {
        // The store's part of the verdict shows why the read failed.
      }
    }
    for kind in ["validating", "mutating"] {
      for configuration in await objects(kind + "webhookconfigurations.admissionregistration.k8s.io", by: user) {
        for hook in configuration.object["webhooks"].elements
        where hook["failurePolicy"] != "Ignore" && !hook["rules"].isEmpty {
          let service: Value = hook["clientConfig"]["service"]
          guard let space = service["namespace"].string, let name = service["name"].string,
            await isDead(name, in: space, by: user)
          else { continue }
          found.append(.deadWebhook(hook["name"].string ?? "", of: configuration.name, service: "\(space)/\(name)"))
        }
      }
    }
    return found
  }

  /// Whether a Service is known to have no ready endpoint.
  private func isDead(_ name: String, in namespace: String, by user: UserInfo) async -> Bool {
    guard let slices = try? await list("endpointslices.discovery.k8s.io", in: namespace, by: user).objects,
      (try? await reader.find("", "services", namespace, name))?["spec"]["type"] != "ExternalName"
    else { return false }
    return !slices.lazy.map(\.valueWithoutManagers).contains { slice in
      slice["metadata"]["labels"]["kubernetes.io/service-name"].string == name
        && slice["endpoints"].elements.contains { $0["conditions"]["ready"] != false }
    }
  }

  /// The Ingresses of the built-in class that don't serve, and the certificates that are about to expire.
  func ingressTroubles(in namespace: String, for user: UserInfo) async -> (troubles: [Trouble], warnings: [String]) {
    let all: [IngressView] = await objects("ingresses.networking.k8s.io", in: namespace, by: user).map {
      IngressView($0.object)
    }
    guard !all.isEmpty, let services = try? await list("services", in: namespace, by: user).objects else {
      return ([], [])
    }
    let classes: IngressClasses = IngressClasses(
      reader.cache.list(prefix: "/registry/ingressclasses/", namespace: nil).objects.map(\.valueWithoutManagers))
    func byKey(_ objects: ArraySlice<StoredObject>) -> [String: StoredObject] {
      Dictionary(objects.map { ("\($0.namespace)/\($0.name)", $0) }) { $1 }
    }
    let (backends, secrets) = (
      byKey(services), (try? await list("secrets", in: namespace, by: user).objects).map(byKey)
    )
    let general: String? = (try? await list("nodes", by: user)) == nil ? nil : await census.ingressProblem()
    var (troubles, warnings): ([Trouble], [String]) = ([], [])
    for ingress in all where classes.serves(ingress) && !ingress.isBeingDeleted {
      var causes: [String] = [general].compactMap(\.self)
      for backend in ingress.backends {
        let service: Value? = backends["\(ingress.namespace)/\(backend.service)"]?.valueWithoutManagers
        do { _ = try backend.port(of: service) } catch { causes.append(error.message) }
      }
      for (name, _) in ingress.certificates where secrets != nil {
        switch secrets?["\(ingress.namespace)/\(name)"].map(CertificateEnds.shared.end)
          ?? .failure(.missingSecret(name))
        {
        case .failure(let problem): causes.append(problem.message)
        case .success(let end) where end < .now: causes.append(IngressProblem.expiredCertificate(secret: name).message)
        case .success(let end) where end < Timestamp.now.adding(Self.expiryNotice):
          warnings.append("The certificate of the Ingress \(ingress.key), in the Secret \(name), expires at \(end)")
        case .success: break
        }
      }
      guard let cause = causes.first else { continue }
      troubles.append(
        Trouble(
          Subject(ingress, apiVersion: "networking.k8s.io/v1", kind: "Ingress"), summary: "Not served", cause: cause))
    }
    return (troubles, warnings)
  }

  /// The objects of k3s that have no effect here.
  func ignoredObjects(for user: UserInfo) async -> [String] {
    guard
      (try? await list("configmaps", in: "kube-system", by: user).objects)?.contains(where: {
        $0.name == "coredns-custom"
      }) == true,
      (try? await reader.find("", "services", "kube-system", "kube-dns"))?["spec"]["selector"].isEmpty != false
    else { return [] }
    return [
      "The ConfigMap kube-system/coredns-custom has no effect on the built-in DNS: use --stub-domain, or your own CoreDNS"
    ]
  }
}

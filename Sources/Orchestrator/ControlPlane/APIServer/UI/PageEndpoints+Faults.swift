import APICensus
import ClusterHealth
import KubeAPI
import KubeClient
import KubeSchema
import Primitives
import RequestHandlers

/// Finds the faults that no pod or node shows, as far as the user may read the objects.
extension PageEndpoints {
  private func objects(_ resource: String, in namespace: String = "", by user: UserInfo) async -> [AnyObjectView] {
    ((try? await list(resource, in: namespace, by: user).objects) ?? []).map { AnyObjectView($0.valueWithoutManagers) }
  }

  /// The faults of the scheduler's and the controllers' Leases.
  func leaderFaults(among leases: ArraySlice<StoredObject>, by clocks: ClusterClocks) -> [ClusterFault] {
    leases.filter { $0.name.hasPrefix("kube-") }.compactMap { lease in
      let (age, isExact): (Duration, Bool) = clocks.age(of: lease)
      return .ofLeader(AnyObjectView(lease.valueWithoutManagers), age: age, wasSeenRenewed: isExact)
    }
  }

  func faults(in namespace: String, for user: UserInfo, by clocks: ClusterClocks) async -> [ClusterFault] {
    let now: Timestamp = clocks.now
    var found: [ClusterFault] = leaderFaults(
      among: (try? await list("leases.coordination.k8s.io", in: "kube-system", by: user).objects) ?? [], by: clocks)
    func events(_ reasons: String..., in namespace: String) async -> [Value] {
      ((try? await list("events", in: namespace, by: user).objects) ?? [])
        .filter { reasons.contains($0.fields["reason"] ?? "") }.map(clocks.event)
    }
    func stuck(_ namespace: StoredObject) -> ClusterFault? {
      var object: Value = namespace.valueWithoutManagers
      guard object["metadata"].has("deletionTimestamp") else { return nil }
      object["metadata"]["deletionTimestamp"] = Value(clocks.written(namespace))
      return .ofNamespace(AnyObjectView(object), now: now)
    }
    found += ClusterFault.ofManifests(
      await events("ApplyManifestFailed", "ManifestRecovered", in: "kube-system"), now: now)
    found += ClusterFault.ofUpstreamDNS(
      await events(UpstreamOutage.began, UpstreamOutage.ended, in: "default"), now: now)
    if namespace.isEmpty {
      found += ((try? await list("namespaces", by: user).objects) ?? []).compactMap(stuck)
    } else if let own = reader.cache.get(key: "/registry/namespaces/" + namespace, prefix: "/registry/namespaces/") {
      found += [stuck(own)].compactMap(\.self)
    } else {
      do {
        if try await reader.find("", "namespaces", "", namespace) == nil {
          found.append(.missing(namespace: namespace))
        }
      } catch {
        // The store's part of the verdict shows why the read failed.
      }
    }
    if (try? await list("services", in: "kube-system", by: user).objects)?.contains(where: {
      $0.name == "kube-dns" && !$0.valueWithoutManagers["spec"]["selector"].isEmpty
    }) == true, await isDead("kube-dns", in: "kube-system", by: user) {
      found.append(.deadNameServer)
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

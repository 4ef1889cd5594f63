import HTTP1Client
import KubeAPI
import KubeClient
import Synchronization

/// The endpoints of services, fetched one by one when their names are asked for.
///
/// Kubernetes' Node authorizer lets a node get an Endpoints object by its name, but not watch EndpointSlices.
final class FetchedEndpoints: Sendable {
  enum Limits {
    /// How long an answer is used before the API server is asked again.
    static let freshness: Duration = .seconds(2)
    static let patience: Duration = .seconds(2)
    /// The maximum number of cached Services. The least recently fetched one is evicted.
    static let services = 1_024
  }

  private struct Entry {
    /// The last successful result, which is still used while no API server responds.
    var slices: [Value]?
    var fetchedAt: ContinuousClock.Instant
    /// The latest fetch. Concurrent callers all wait for this one request.
    var request: Task<Void, Never>
  }

  private let client: APIClient
  private let entries = Mutex<[ObjectKey: Entry]>([:])

  init(client: APIClient) { self.client = client }

  func slices(of service: ObjectKey) -> [Value] { entries.withLock { $0[service]?.slices } ?? [] }

  /// - Returns: whether the service's endpoints are known.
  func fetch(_ service: ObjectKey) async -> Bool {
    let request = entries.withLock { entries -> Task<Void, Never> in
      let known = entries[service]
      if let known, .now - known.fetchedAt < Limits.freshness { return known.request }
      if known == nil, entries.count >= Limits.services,
        let oldest = entries.min(by: { $0.value.fetchedAt < $1.value.fetchedAt })
      {
        entries[oldest.key] = nil
      }
      let request = Task {
        guard let found = await self.ask(service) else { return }
        self.entries.withLock { $0[service]?.slices = found }
      }
      entries[service] = Entry(slices: known?.slices, fetchedAt: .now, request: request)
      return request
    }
    await request.value
    return entries.withLock { $0[service]?.slices != nil }
  }

  private func ask(_ service: ObjectKey) async -> [Value]? {
    guard URLPath.canAddress(service.namespace), URLPath.canAddress(service.name) else { return [] }
    do {
      let endpoints = try await within(Limits.patience) { [client] in
        try await client.get(.endpoints, namespace: service.namespace, name: service.name)
      }
      return endpoints.map(Self.converted)
    } catch {
      return (error as? StatusError)?.code == 404 ? [] : nil
    }
  }

  /// The ready addresses of an Endpoints object, in the form of EndpointSlices.
  private static func converted(_ endpoints: Value) -> [Value] {
    endpoints["subsets"].elements.map { subset -> Value in
      let ready = subset["addresses"].elements.map { ["addresses": [$0["ip"]], "hostname": $0["hostname"]] as Value }
      return ["ports": subset["ports"], "endpoints": .array(ready)]
    }
  }
}

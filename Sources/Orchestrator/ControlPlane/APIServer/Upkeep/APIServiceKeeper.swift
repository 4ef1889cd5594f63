import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeKinds
import KubeSchema
import Logging
import Primitives
import RequestHandlers

/// Keeps the APIServices true: one for each group version of custom kinds, and whether other servers answer.
///
/// Every API server does it. Two that do the same at the same time do no harm.
struct APIServiceKeeper: Sendable {
  enum Limits {
    /// After a failed check or write.
    static let retry: Duration = .seconds(1)
    /// How often in a row an available server must fail before its clients are refused.
    static let attempts: Int = 3
    /// How often a server that answered is asked again.
    static let checkInterval: Duration = .seconds(30)
    /// How long it may take to answer.
    static let timeout: Duration = .seconds(5)
    /// A metrics adapter lists a resource for each metric, so its discovery document can have megabytes.
    static let documentBytes: Int = 16 << 20
  }

  let reader: ObjectReader
  let pipeline: WritePipeline
  let deleter: ObjectDeleter
  let now: @Sendable () -> Timestamp
  let aggregation: Aggregation
  /// Whether it makes those of custom kinds.
  let makesStandardObjects: Bool
  let logger: Logger

  private static let options: WriteOptions = {
    var options = WriteOptions()
    options.fieldManager = "martlet-apiserver"
    return options
  }()

  /// Runs until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      if makesStandardObjects { group.addTask { await followDefinitions() } }
      await followServers()
    }
  }

  private func report(_ error: StatusError) {
    if !Task.isCancelled { logger.warning("cannot sync APIServices", metadata: ["error": "\(error.message)"]) }
  }

  private func resource() throws(StatusError) -> ResourceDefinition {
    let version = GroupVersion(group: APIServiceView.group, version: "v1")
    guard let resource = reader.scheme().resource(version, "apiservices") else {
      throw .internalError("no resource apiservices")
    }
    return resource
  }

  // MARK: Custom kinds

  private func followDefinitions() async {
    let prefixes = [SchemeSource.definitions, Aggregation.prefix]
    for await _ in reader.cache.changes(of: prefixes.map { ($0, .everything) }) {
      // The pause comes first, since a chart brings its definitions by the dozen.
      while (try? await Task.pause(for: Limits.retry)) != nil {
        guard reader.cache.isReady else { continue }
        do throws(StatusError) {
          try await keepCustom()
          break
        } catch { report(error) }
      }
    }
  }

  /// Makes the APIServices of definitions that have come, and deletes those of definitions that have gone.
  func keepCustom() async throws(StatusError) {
    let resource = try resource()
    let wanted = Set(
      reader.scheme().resources.filter { $0.structure != nil }.map(\.groupVersion))
    let found = reader.cache.list(prefix: Aggregation.prefix, namespace: nil).objects
    let names = Set(found.map(\.name))
    for version in wanted.sorted(by: { $0.apiVersion < $1.apiVersion })
    where !names.contains("\(version.version).\(version.group)") {
      do throws(StatusError) {
        _ = try await pipeline.create(
          APIServiceView.local(version, isCustom: true), of: resource, namespace: "",
          Self.options)
      } catch  where error.reason == .alreadyExists { continue }
    }
    for object in found where object.labels[APIServiceView.managedKey] == "true" {
      if wanted.contains(APIServiceView(object.value).groupVersion) { continue }
      // Somebody may have taken it over for another server since the cache saw it.
      var options = DeleteOptions()
      (options.uid, options.revision) = (object.uid, object.revision)
      do throws(StatusError) {
        _ = try await deleter.delete(key: object.key, name: object.name, of: resource, options, Self.options)
      } catch  where error.reason == .conflict { continue }
    }
  }

  // MARK: Other servers

  /// Each has a task of its own, so one that hangs delays no other.
  private func followServers() async {
    var followed: [String: (spec: Value, task: Task<Void, Never>)] = [:]
    for await _ in reader.cache.changes(of: [(Aggregation.prefix, .everything)]) {
      let remote = reader.cache.list(prefix: Aggregation.prefix, namespace: nil).objects
        .filter { !APIServiceView($0.value).isLocal }
      for (uid, known) in followed where remote.first(where: { $0.uid == uid })?.value["spec"] != known.spec {
        followed.removeValue(forKey: uid)?.task.cancel()
      }
      for object in remote where followed[object.uid] == nil {
        followed[object.uid] = (object.value["spec"], Task { await follow(object) })
      }
      aggregation.metrics.forgetAll(but: remote.map(\.name))
    }
    for known in followed.values { known.task.cancel() }
  }

  /// Restarts the checks of one server whenever its endpoints or its condition change.
  private func follow(_ object: StoredObject) async {
    let address = ExtensionAddress(object.value["spec"])
    guard let (namespace, name) = address.service, let port = address.target?.port else { return }
    let changes = reader.cache.changes(of: [
      (Aggregation.prefix, .everything), (ServiceEndpoints.services, .namespace(namespace)),
      (ServiceEndpoints.slices, .namespace(namespace)),
    ])
    var known: (endpoints: [ServiceEndpoints.Address]?, isAvailable: Bool, checks: Task<Void, Never>)?
    for await _ in changes {
      let endpoints = try? ServiceEndpoints(cache: reader.cache).addresses(of: name, in: namespace, port: port)
      let isAvailable = current(object).map { APIServiceView($0.value).isAvailable } == true
      let hasMoved = known == nil || known?.endpoints != endpoints
      guard hasMoved || known?.isAvailable != isAvailable else { continue }
      known?.checks.cancel()
      let checks = Task {
        // API servers that disagree must not answer each other's writes at once.
        var pause = hasMoved ? .zero : Limits.retry
        while (try? await Task.pause(for: pause)) != nil {
          let hasPassed = await check(object, at: address, attempts: isAvailable ? Limits.attempts : 1)
          pause = hasPassed ? Limits.checkInterval : Limits.retry
        }
      }
      known = (endpoints, isAvailable, checks)
    }
    known?.checks.cancel()
  }

  /// Nil if the APIService is gone, or its `spec` has changed.
  private func current(_ object: StoredObject) -> StoredObject? {
    let found = reader.cache.get(key: object.key, prefix: Aggregation.prefix)
    return found?.uid == object.uid && found?.value["spec"] == object.value["spec"] ? found : nil
  }

  /// Returns whether the server has answered, and its APIService says so.
  private func check(_ object: StoredObject, at address: ExtensionAddress, attempts: Int) async -> Bool {
    guard reader.cache.isReady else { return false }
    let version = APIServiceView(object.value).groupVersion
    var found = await availability(of: version, at: address)
    for _ in 1..<attempts where !found.isAvailable && !Task.isCancelled {
      found = await availability(of: version, at: address)
    }
    guard !Task.isCancelled, let old = current(object) else { return false }
    aggregation.metrics.note(found, of: object.name)
    var new = old.value
    let hasChanged = new.setCondition(
      "Available", status: found.isAvailable ? "True" : "False", reason: found.reason, message: found.message,
      now: now())
    guard hasChanged else { return found.isAvailable }
    do throws(StatusError) {
      let written = try await pipeline.update(old, to: new, of: resource(), subresource: "status", Self.options)
      return found.isAvailable && written != nil
    } catch {
      report(error)
      return false
    }
  }

  private func availability(
    of version: GroupVersion, at address: ExtensionAddress
  ) async -> APIServiceView.Availability {
    let place = address.service.map { "\($0.name) in \(quoted($0.namespace))" } ?? ""
    let path: String = URLPath(version).text
    let url = (address.target?.origin ?? "") + path
    let request = OutgoingRequest(
      method: "GET", target: path,
      headers: [
        ("user-agent", "martlet-apiserver"), ("accept", "application/json"),
        ("x-remote-user", "system:kube-aggregator"), ("x-remote-group", "system:masters"),
      ])
    do {
      let response = try await aggregation.connections.send(
        request, to: address, timeout: Limits.timeout, isRepeatable: true)
      if (200..<300).contains(response.status) {
        // As in Kubernetes, only the status decides availability. Without a document, the version is stale.
        let bytes: [UInt8]? = try? await within(Limits.timeout) {
          try await response.body.collect(limit: Limits.documentBytes)
        }
        let document: Value? = bytes.flatMap { try? Value(json: $0) }
        if !Task.isCancelled { aggregation.note(document.map { $0["resources"].elements }, of: version) }
        return .passed
      }
      return .init(
        "FailedDiscoveryCheck",
        "failing or missing response from \(url): bad status from \(url): \(response.status)")
    } catch ServiceEndpoints.Trouble.noService {
      return .init("ServiceNotFound", "service/\(place) is not present")
    } catch ServiceEndpoints.Trouble.noPort(let port, _) {
      return .init("ServicePortError", "service/\(place) is not listening on port \(port)")
    } catch ServiceEndpoints.Trouble.noEndpoints {
      if let (namespace, name) = address.service,
        !ServiceEndpoints(cache: reader.cache).hasSlices(of: name, in: namespace)
      {
        return .init("EndpointsNotFound", "service/\(place) has no EndpointSlices")
      }
      return .init("MissingEndpoints", "endpoints for service/\(place) have no addresses")
    } catch {
      return .init("FailedDiscoveryCheck", "failing or missing response from \(url): \(error)")
    }
  }
}

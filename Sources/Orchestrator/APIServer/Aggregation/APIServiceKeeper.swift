import HTTP1Client
import KubeAPI
import KubeKinds
import Logging
import Primitives

/// Keeps the APIServices true: one for each group version of custom kinds, and whether other servers answer.
///
/// Every API server does it. Two that do the same at the same time do no harm.
struct APIServiceKeeper: Sendable {
  enum Limits {
    /// How often it is looked whether anything has changed; that compares two numbers.
    static let interval: Duration = .seconds(1)
    /// How often a server that answered is asked again.
    static let checkInterval: Duration = .seconds(30)
    /// How long it may take to answer.
    static let timeout: Duration = .seconds(5)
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
    /// The definitions' last change that was dealt with, and the APIServices'.
    var seen = (definitions: Revision.zero, services: Revision.zero)
    var next = ContinuousClock.now
    while !Task.isCancelled {
      try? await Task.sleep(for: Limits.interval)
      guard reader.cache.isReady else { continue }
      let now = (
        definitions: reader.cache.lastChange(below: SchemeSource.definitions),
        services: reader.cache.lastChange(below: Aggregation.prefix)
      )
      do throws(StatusError) {
        if makesStandardObjects, now != seen { try await keepCustom() }
        if now.services != seen.services || next <= .now {
          let areAllThere = try await judge()
          next = .now + (areAllThere ? Limits.checkInterval : Limits.interval)
        }
        seen = now
      } catch {
        logger.warning("cannot sync APIServices", metadata: ["error": "\(error.message)"])
      }
    }
  }

  private func resource() throws(StatusError) -> ResourceDefinition {
    let version = GroupVersion(group: APIServiceView.group, version: "v1")
    guard let resource = reader.scheme().resource(version, "apiservices") else {
      throw .internalError("no resource apiservices")
    }
    return resource
  }

  // MARK: Custom kinds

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
      _ = try await deleter.delete(
        key: object.key, name: object.name, of: resource, DeleteOptions(), Self.options)
    }
  }

  // MARK: Other servers

  /// Asks the other servers for what they serve, and writes down whether they answered.
  ///
  /// - Returns: whether all did.
  func judge() async throws(StatusError) -> Bool {
    let resource = try resource()
    var areAllThere = true
    aggregation.metrics.forgetAll(but: aggregation.extensions.keys.map { "\($0.version).\($0.group)" })
    for (version, address) in aggregation.extensions {
      let found = await availability(of: version, at: address)
      if !found.isAvailable { areAllThere = false }
      aggregation.metrics.note(found, of: "\(version.version).\(version.group)")
      let key = resource.storageKey(
        namespace: "", name: "\(version.version).\(version.group)")
      guard let old = reader.cache.get(key: key, prefix: Aggregation.prefix) else { continue }
      var object = old.value
      let hasChanged = object.setCondition(
        "Available", status: found.isAvailable ? "True" : "False", reason: found.reason,
        message: found.message, now: now())
      // Where somebody else was faster, the next look finds out.
      if hasChanged {
        _ = try await pipeline.update(
          old, to: object, of: resource, subresource: "status", Self.options)
      }
    }
    return areAllThere
  }

  private func availability(
    of version: GroupVersion, at address: ExtensionAddress
  ) async -> APIServiceView.Availability {
    let place = address.service.map { "\($0.name) in \(quoted($0.namespace))" } ?? ""
    let path = "/apis/\(version.apiVersion)"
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
      if (200..<300).contains(response.status) { return .passed }
      return .init(
        "FailedDiscoveryCheck",
        "failing or missing response from \(url): bad status from \(url): \(response.status)")
    } catch ServiceEndpoints.Trouble.noService {
      return .init("ServiceNotFound", "service/\(place) is not present")
    } catch ServiceEndpoints.Trouble.noPort(let port, _) {
      return .init("ServicePortError", "service/\(place) is not listening on port \(port)")
    } catch ServiceEndpoints.Trouble.noEndpoints {
      return .init("MissingEndpoints", "endpoints for service/\(place) have no addresses")
    } catch {
      return .init("FailedDiscoveryCheck", "failing or missing response from \(url): \(error)")
    }
  }
}

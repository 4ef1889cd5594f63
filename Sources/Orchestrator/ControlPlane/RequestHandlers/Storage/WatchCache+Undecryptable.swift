import KubeAPI
import KubeSchema
import Synchronization

/// Objects that are in the store and can't be decrypted. They don't count as absent: a request that would return one
/// gets an error. From Kubernetes 1.37 on, the same holds for records that hold no object.
extension WatchCache {
  /// The resources that the server reads only from the cache to admit and route requests. With one of their objects
  /// missing, it would admit too much, or deny that a kind exists.
  private static let governingPrefixes = [
    SchemeSource.definitions, Aggregation.prefix, "/registry/mutatingwebhookconfigurations/",
    "/registry/validatingwebhookconfigurations/", "/registry/validatingadmissionpolicies/",
    "/registry/validatingadmissionpolicybindings/", "/registry/resourcequotas/", "/registry/limitranges/",
    "/registry/mutatingadmissionpolicies/", "/registry/mutatingadmissionpolicybindings/",
  ]

  package var hasUndecryptable: Bool { state.withLock { !$0.undecryptable.isEmpty } }

  package var undecryptableCount: Int { state.withLock { $0.undecryptable.values.reduce(0) { $0 + $1.count } } }

  /// Whether a record that holds no object fails requests, as one that can't be decrypted does.
  var reportsMalformed: Bool { version().has(.allowUnsafeMalformedObjectDeletion) }

  static func malformation(at key: String) -> String { "the stored object \(key) can't be read" }

  /// The records that the served version skips, and that would fail requests after a raise.
  package func malformedObstacles(to next: KubernetesVersion) -> [String] {
    guard !reportsMalformed, next.has(.allowUnsafeMalformedObjectDeletion) else { return [] }
    let malformed: [String: [String: String]] = state.withLock { $0.malformed }
    return layout().prefixes.flatMap { malformed[$0, default: [:]].keys }.sorted()
      .map { "\($0) holds no object and would fail lists: delete that key with `martlet ctl del`" }
  }

  /// - Parameters:
  ///   - namespace: empty for all.
  ///   - name: the object's name, if the request is for a single object.
  ///   - listed: the resource, if the request is a list. From 1.37 on, its error has a cause for each record.
  /// - Throws: 500 if an object in this scope can't be decrypted.
  package func checkDecrypted(
    prefix: String, namespace: String, name: String? = nil, listed: GroupResource? = nil
  ) throws(StatusError) {
    let (undecryptable, malformed) = state.withLock { ($0.undecryptable[prefix], $0.malformed[prefix]) }
    if undecryptable == nil, malformed == nil { return }
    let hasCauses: Bool = reportsMalformed
    let failures: [String: String] = (undecryptable ?? [:]).merging(hasCauses ? malformed ?? [:] : [:]) { $1 }
    let scope = namespace.isEmpty ? prefix : "\(prefix)\(namespace)/"
    let suffix = name.map { "/" + $0 } ?? ""
    let found = failures.filter { $0.key.hasPrefix(scope) && $0.key.hasSuffix(suffix) }
    guard let first = found.min(by: { $0.key < $1.key }) else { return }
    if hasCauses, let listed { throw .storeReadError(listed, found) { undecryptable?[$0] != nil } }
    throw .internalError(first.value + (found.count > 1 ? " (and \(found.count - 1) more)" : ""))
  }

  /// - Throws: 500 if an object below `governingPrefixes` can't be decrypted.
  func checkGoverningObjects() throws(StatusError) {
    guard state.withLock({ !$0.undecryptable.isEmpty || !$0.malformed.isEmpty }) else { return }
    for prefix in Self.governingPrefixes { try checkDecrypted(prefix: prefix, namespace: "") }
  }
}

import KubeAPI
import Synchronization

/// Objects that are in the store and can't be decrypted. They don't count as absent: a request that would return one
/// gets an error.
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

  /// - Parameters:
  ///   - namespace: empty for all.
  ///   - name: the object's name, if the request is for a single object.
  /// - Throws: 500 if an object in this scope can't be decrypted.
  package func checkDecrypted(prefix: String, namespace: String, name: String? = nil) throws(StatusError) {
    guard let failures = state.withLock({ $0.undecryptable[prefix] }) else { return }
    let scope = namespace.isEmpty ? prefix : "\(prefix)\(namespace)/"
    let suffix = name.map { "/" + $0 } ?? ""
    let found = failures.filter { $0.key.hasPrefix(scope) && $0.key.hasSuffix(suffix) }
    guard let first = found.min(by: { $0.key < $1.key }) else { return }
    throw .internalError(first.value + (found.count > 1 ? " (and \(found.count - 1) more)" : ""))
  }

  /// - Throws: 500 if an object below `governingPrefixes` can't be decrypted.
  func checkGoverningObjects() throws(StatusError) {
    guard hasUndecryptable else { return }
    for prefix in Self.governingPrefixes { try checkDecrypted(prefix: prefix, namespace: "") }
  }
}

import KubeAPI
import Synchronization

/// Objects that are in the store and can't be decrypted. They are not absent: whoever would see one gets an error.
extension WatchCache {
  /// What the server reads from the cache alone to judge requests. Without one of them it would let in too much, or
  /// deny that a kind exists.
  private static let governingPrefixes = [
    SchemeSource.definitions, Aggregation.prefix, "/registry/mutatingwebhookconfigurations/",
    "/registry/validatingwebhookconfigurations/", "/registry/validatingadmissionpolicies/",
    "/registry/validatingadmissionpolicybindings/", "/registry/resourcequotas/", "/registry/limitranges/",
    "/registry/mutatingadmissionpolicies/", "/registry/mutatingadmissionpolicybindings/",
  ]

  var hasUndecryptable: Bool { state.withLock { !$0.undecryptable.isEmpty } }

  var undecryptableCount: Int { state.withLock { $0.undecryptable.values.reduce(0) { $0 + $1.count } } }

  /// - Parameters:
  ///   - namespace: empty for all.
  ///   - name: the only one that is asked for, if so.
  /// - Throws: 500 where such an object can't be decrypted.
  func checkDecrypted(prefix: String, namespace: String, name: String? = nil) throws(StatusError) {
    guard let failures = state.withLock({ $0.undecryptable[prefix] }) else { return }
    let scope = namespace.isEmpty ? prefix : "\(prefix)\(namespace)/"
    let suffix = name.map { "/" + $0 } ?? ""
    let found = failures.filter { $0.key.hasPrefix(scope) && $0.key.hasSuffix(suffix) }
    guard let first = found.min(by: { $0.key < $1.key }) else { return }
    throw .internalError(first.value + (found.count > 1 ? " (and \(found.count - 1) more)" : ""))
  }

  /// - Throws: 500 where the server can't read what it must judge requests by.
  func checkGoverningObjects() throws(StatusError) {
    guard hasUndecryptable else { return }
    for prefix in Self.governingPrefixes { try checkDecrypted(prefix: prefix, namespace: "") }
  }
}

import EtcdTransport
import HTTPServer
import IngressRules
import KubeAPI
import KubeSchema
import Primitives

/// Lists and watches the Secrets that Ingresses of our classes name, for the label selector `TLSSecret.selector`. It
/// gives a node in one request what `NodeAuthorizer` lets it read by name, and the password hashes of auth Secrets.
///
/// A referenced Secret without a key pair is sent with only its name. A watch filters each event when it sends it; no
/// event is sent when an Ingress starts or stops referring to a Secret. Lists are not paginated: a continue token would
/// reveal the name of another Secret. Secrets that can't be decrypted are left out, so that they don't stop the renewal
/// of certificates.
struct IngressCertificateHandler: Sendable {
  let reader: ObjectReader
  let certificates: IngressCertificates
  let environment: ServerEnvironment

  func read(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let isWatch = call.info.verb == "watch"
    let options = try ListOptions(call.request.target, resource: call.resource, isWatch: isWatch)
    if reader.cache.isCutOff { throw .serviceUnavailable("the store can't be reached") }
    try await reader.waitForCache(try await storing { () throws(StoreError) in try await reader.revisions.read() })
    if isWatch { return try watch(call, options) }
    let (secrets, revision) = reader.cache.list(
      prefix: call.resource.storageKeyPrefix(), namespace: call.namespace.isEmpty ? nil : call.namespace)
    return try Answers(call.request, now: environment.now).list(
      secrets.filter(options.matches).compactMap(shown), of: call.resource,
      metadata: ["resourceVersion": Value(String(revision.rawValue))], ListItems(of: call.resource, for: call.request))
  }

  private func watch(_ call: ResourceCall, _ options: ListOptions) throws(StatusError) -> HTTPResponse {
    let events = try WatchEvents(call, now: environment.now)
    let (start, namespace) = (options.revision ?? .zero, call.namespace)
    let watcher = reader.cache.watch(
      prefix: call.resource.storageKeyPrefix(), bucket: namespace.isEmpty ? .everything : .namespace(namespace),
      from: start == .zero || options.sendsInitialEvents == true ? .now : .after(start)
    ) { options.matches($0) }
    guard let watcher else { throw .expired("too old resource version: \(start.rawValue)") }
    let duration = options.timeout ?? .seconds(WatchHandler.Limits.watchSeconds)
    let stream = WatchStream(watcher, of: reader, for: call.user, events: events, options, duration: duration)
    return events.response(lasting: duration) { writer in
      try await stream.run(writer) { notice in
        guard case .object(let kind, let secret) = notice else { return notice }
        return shown(secret).map { .object(kind, $0) }
      }
    }
  }

  /// What a node may see of a Secret; nil for nothing.
  private func shown(_ secret: StoredObject) -> StoredObject? {
    let isForTLS = certificates.isNamed(secret.name, in: secret.namespace)
    if isForTLS, TLSSecret.hasKeyPair(secret.value) { return secret }
    let passwords = certificates.passwordUses(secret.name, in: secret.namespace)
    guard isForTLS || !passwords.isEmpty else { return nil }
    var bare: Value = [
      "kind": "Secret", "apiVersion": "v1",
      "metadata": ["name": Value(secret.name), "namespace": Value(secret.namespace)],
    ]
    for use in passwords {
      for member in use.reducedData(of: secret.value).members { bare["data"][member.key] = member.value }
    }
    let record = StoreRecordView(value: bare.json, revision: secret.revision)
    return StoredObject(key: secret.key, record: record) { _ in secret.fields }
  }
}

import IngressRules
import KubeAPI
import KubeClient
import Logging
import Synchronization

/// Keeps the password files that Ingresses name. The `CertificateWatcher`'s watch reports their changes.
///
/// A node has no permission to `get` these Secrets. It lists each by name with `TLSSecret.selector`, and receives only
/// the password hashes.
final class PasswordWatcher: Sendable {
  struct Key: Hashable {
    let namespace: String
    let secret: PasswordSecret
  }

  private struct State {
    var byIngress: [ObjectKey: Key] = [:]
    /// How many Ingresses name each; never zero.
    var uses: [Key: Int] = [:]
    var files: [Key: PasswordFile] = [:]
    var unread: Set<Key> = []
  }

  /// The interval for rereading a Secret that gave no users: an upgraded API server starts to return it without sending
  /// a watch event.
  private static let retryInterval: Duration = .seconds(30)

  private let queue: WorkQueue<Key> = WorkQueue(firstRetry: .milliseconds(250), lastRetry: .seconds(10))
  private let state: Mutex<State> = Mutex(State())

  /// Whether the API server has answered for every named Secret.
  var isLoaded: Bool { state.withLock { $0.unread.isEmpty } }

  /// Nil if the Secret is unread, missing or without users.
  subscript(key: Key) -> PasswordFile? { state.withLock { $0.files[key] } }

  /// - Parameter ingress: nil if it is gone, or not ours.
  func update(_ key: ObjectKey, to ingress: IngressView?) {
    let new = ingress.flatMap { NginxAnnotations($0).passwords }.map { Key(namespace: key.namespace, secret: $0) }
    state.withLock { state in
      if let new {
        if state.uses[new] == nil { state.unread.insert(new) }
        state.uses[new, default: 0] += 1
      }
      defer { state.byIngress[key] = new }
      guard let old = state.byIngress[key] else { return }
      state.uses[old]? -= 1
      guard state.uses[old] == 0 else { return }
      (state.uses[old], state.files[old]) = (nil, nil)
      state.unread.remove(old)
    }
    if let new { queue.add(new) }
  }

  /// - Parameter secret: nil if any may have changed.
  func reread(_ secret: ObjectKey?) {
    guard let secret else {
      for (index, key) in state.withLock({ Array($0.uses.keys) }).enumerated() {
        queue.add(key, after: CertificateWatcher.Limits.pollingPace * index)
      }
      return
    }
    for isMap in [false, true] {
      queue.add(Key(namespace: secret.namespace, secret: PasswordSecret(name: secret.name, isMap: isMap)))
    }
  }

  /// Runs until the task is cancelled.
  ///
  /// - Parameter loaded: called after the first read of each Secret.
  func run(client: APIClient, log: Logger, loaded: @escaping @Sendable () -> Void) async {
    let reconciler = Reconciler(name: "passwords", queue: queue, workers: 1, log: log) { [self] key in
      guard state.withLock({ $0.uses[key] != nil }) else { return }
      let hashes = try await Self.read(key, client).map(key.secret.hashes) ?? [:]
      let wasUnread = state.withLock { state in
        if state.uses[key] != nil, state.files[key]?.hashes != hashes {
          state.files[key] = hashes.isEmpty ? nil : PasswordFile(hashes: hashes)
        }
        return state.unread.remove(key) != nil
      }
      if wasUnread { loaded() }
      guard hashes.isEmpty else { return }
      queue.add(key, after: Self.retryInterval)
      guard wasUnread else { return }
      log.warning(
        "Secret {secret} is missing, forbidden or without usable passwords: its Ingresses answer 503",
        metadata: ["secret": "\(key.namespace)/\(key.secret.name)"])
    }
    await reconciler.run()
  }

  private static func read(_ key: Key, _ client: APIClient) async throws -> Value? {
    do {
      let list = try await client.list(
        .secrets, namespace: key.namespace, labelSelector: TLSSecret.selector,
        fieldSelector: FieldSelector.text(name: key.secret.name))
      return list["items"].elements.first
    } catch let error as StatusError where [403, 404].contains(error.code) {
      return nil
    }
  }
}

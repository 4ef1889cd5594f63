import Foundation
import HostEnvironment
import KubeAPI
import Logging
import Synchronization

/// Writes Events, the lines that `kubectl describe` shows, without making the caller wait.
///
/// What is said too often is told in fewer words (`EventCorrelator`). An event that can't be written is dropped: it
/// is advice, never state.
public final class EventRecorder: Sendable {
  public enum Kind: String, Sendable {
    case normal = "Normal"
    case warning = "Warning"
  }

  /// kube-apiserver refuses an event with a longer message, or with a longer name of who reports it.
  private static let messageBytes = 1_024
  private static let instanceBytes = 128
  /// The events that may wait for objects of one kind. Most controllers share a recorder, and the flood of one, such as
  /// a new leader's retries of refused pods, must not displace the events of the others.
  private static let mostWaitingPerKind: Int = 1_000
  private static let mostWaiting: Int = 4 * mostWaitingPerKind
  /// What was done, by the reason, where Kubernetes has a word for that. Otherwise the reason stands for it.
  private static let actions = ["Scheduled": "Binding", "FailedScheduling": "Scheduling", "Preempted": "Preempting"]

  private let client: APIClient
  private let component: @Sendable (Value) -> String
  private let host: String
  private let log: Logger
  private let correlator = Mutex(EventCorrelator())
  private let pending: AsyncStream<@Sendable () async -> Void>.Continuation
  /// The number of events in `pending`, by the kind of their object.
  private let waiting: Mutex<[String: Int]> = Mutex([:])

  public convenience init(
    client: APIClient, component: String, host: String = "", log: Logger
  ) {
    self.init(client: client, host: host, log: log) { _ in component }
  }

  /// - Parameter component: who speaks, by the object that is spoken of.
  public init(
    client: APIClient, host: String = "", log: Logger,
    component: @escaping @Sendable (Value) -> String
  ) {
    self.client = client
    self.component = component
    self.host = host
    self.log = log
    // One writer, in order; a flood loses the newest.
    let (stream, continuation) = AsyncStream.makeStream(of: (@Sendable () async -> Void).self)
    pending = continuation
    Task { await onEventLoops { for await write in stream { await write() } } }
  }

  deinit { pending.finish() }

  /// Tells `reason` and `message` about `object`; `field` names a part of it
  /// (`spec.containers{web}`). A repeated event keeps the `annotations` of its first occurrence.
  public func record(
    _ object: Value, _ kind: Kind, reason: String, message: String, field: String = "",
    annotations: [String: String] = [:]
  ) {
    let now = Timestamp.now
    let objectKind: String = object["kind"].string ?? ""
    let hasRoom: Bool = waiting.withLock { counts in
      let count: Int = counts[objectKind] ?? 0
      guard count < Self.mostWaitingPerKind, counts.values.reduce(0, +) < Self.mostWaiting else { return false }
      counts[objectKind] = count + 1
      return true
    }
    guard hasRoom else { return }
    pending.yield { [weak self] in
      self?.waiting.withLock { counts in
        if let count: Int = counts.removeValue(forKey: objectKind), count > 1 { counts[objectKind] = count - 1 }
      }
      await self?.write(object, kind, reason, message, field, annotations, now)
    }
  }

  private func write(
    _ object: Value, _ kind: Kind, _ reason: String, _ message: String, _ field: String,
    _ annotations: [String: String], _ now: Timestamp
  ) async {
    let key = ObjectKey(object)
    let component = component(object)
    let subject = EventCorrelator.Subject(
      component: component, uid: object["metadata"]["uid"].string ?? "\(key)", field: field,
      kind: kind.rawValue, reason: reason, message: message)
    let namespace = key.namespace.isEmpty ? "default" : key.namespace
    let (outcome, told) = correlator.withLock { $0.judge(subject, now: .now) }
    var text = message
    switch outcome {
    case .drop: return
    case .create(let message): text = message
    case .raise(let name, let count, let message):
      text = message
      do {
        try await client.patch(
          .events, namespace: namespace, name: name, .merge,
          [
            "count": Value(count), "lastTimestamp": Value(now), "message": Self.cut(message, to: Self.messageBytes),
          ])
        return correlator.withLock { $0.note(told, name: name, count: count) }
      } catch let error as StatusError where error.code == 404 {
        // It has outlived its hour: tell it anew.
      } catch {
        return log.debug("an event was lost", metadata: ["error": "\(error)"])
      }
    }
    let name = correlator.withLock { $0.name(of: key.name, at: now) }
    var involved: Value = [
      "kind": object["kind"], "apiVersion": object["apiVersion"], "name": Value(key.name),
      "uid": object["metadata"]["uid"],
    ]
    if !key.namespace.isEmpty { involved.set("namespace", to: Value(key.namespace)) }
    if let version = object["metadata"]["resourceVersion"].string {
      involved.set("resourceVersion", to: Value(version))
    }
    if !field.isEmpty { involved.set("fieldPath", to: Value(field)) }
    var source: Value = ["component": Value(component)]
    if !host.isEmpty { source.set("host", to: Value(host)) }
    var event: Value = [
      "kind": "Event", "apiVersion": "v1",
      "metadata": ["name": Value(name), "namespace": Value(namespace)],
      "involvedObject": involved, "reason": Value(reason), "message": Self.cut(text, to: Self.messageBytes),
      "type": Value(kind.rawValue), "source": source, "count": 1, "firstTimestamp": Value(now),
      "lastTimestamp": Value(now),
      // Clients of events.k8s.io insist on the time, and with it kube-apiserver insists on the other three.
      "eventTime": Value(now.microDescription), "reportingComponent": Value(component),
      "reportingInstance": Self.cut(host.isEmpty ? "\(component)-\(Self.machine)" : host, to: Self.instanceBytes),
      "action": Value(Self.actions[reason] ?? reason),
    ]
    for (key, text) in annotations.sorted(by: <) { event["metadata"]["annotations"][key] = Value(text) }
    do {
      try await client.create(.events, namespace: namespace, event, answer: .metadata)
      correlator.withLock { $0.note(told, name: name, count: 1) }
    } catch {
      log.debug("an event was lost", metadata: ["error": "\(error)"])
    }
  }

  private static let machine: String = {
    var name = [UInt8](repeating: 0, count: 256)
    _ = name.withUnsafeMutableBytes { gethostname($0.assumingMemoryBound(to: CChar.self).baseAddress!, 255) }
    return String(decoding: name.prefix { $0 != 0 }, as: UTF8.self)
  }()

  static func cut(_ text: String, to bytes: Int) -> Value { Value(text.keepingEnds(within: bytes)) }
}

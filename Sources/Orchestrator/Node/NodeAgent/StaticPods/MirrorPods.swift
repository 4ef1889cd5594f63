import Containers
import HostEnvironment
import Images
import KubeAPI
import KubeClient
import Linux
import Synchronization

/// What a static pod's worker has instead of the API's pod: a *mirror*, an object in the API that shows the pod
/// and can be neither changed nor deleted for good through it.
///
/// The pod runs whether or not the API server can be reached; then its mirror comes later.
final class MirrorPods: PodAPI {
  enum Limits {
    /// How long after a failure the API is left alone, so that the pod itself isn't held up.
    static let pause: Duration = .seconds(5)
  }

  /// The mirror isn't there now; the next try will make it.
  struct Absent: Error {}

  private let client: APIClient
  private let base: KubePodAPI
  private let nodeName: String
  private let paths: PodPaths
  private let state = Mutex(State())

  private struct State {
    /// Mirrors by the uid of the pod that they show.
    var mirrors: [String: Value] = [:]
    /// Mirrors that are still to be removed, by their own uids.
    var unwanted: [String: Value] = [:]
    var pausesUntil: MonotonicTime?
  }

  init(client: APIClient, base: KubePodAPI, nodeName: String, paths: PodPaths) {
    self.paths = paths
    self.client = client
    self.base = base
    self.nodeName = nodeName
  }

  // MARK: Mirrors as the API has them

  /// Takes note of a mirror in the API.
  func note(_ mirror: Value, of uid: String) { state.withLock { $0.mirrors[uid] = mirror } }

  func forget(of uid: String) { state.withLock { $0.mirrors[uid] = nil } }

  /// Removes a mirror at once; succeeds if it is gone. After a failure, ``retryRemovals()`` tries again.
  func remove(_ mirror: Value) async throws {
    let (key, uid): (ObjectKey, String) = (ObjectKey(mirror), mirror["metadata"]["uid"].string ?? "")
    state.withLock { $0.unwanted[uid] = mirror }
    do {
      try await client.delete(
        .pods, namespace: key.namespace, name: key.name, uid: mirror["metadata"]["uid"].string,
        graceSeconds: 0)
    } catch let error as StatusError where error.code == 404 || error.code == 409 {}
    state.withLock { $0.unwanted[uid] = nil }
  }

  /// A watch that resumes after an outage doesn't report those mirrors again.
  func retryRemovals() async {
    for mirror in state.withLock({ Array($0.unwanted.values) }) { try? await remove(mirror) }
  }

  /// The mirror of a pod, made if there is none.
  private func mirror(of pod: PodManifest) async throws -> Value {
    if let known = state.withLock({ $0.mirrors[pod.uid] }) { return known }
    let node = try await client.get(.nodes, name: nodeName)
    // It would outlive its owner.
    guard node["metadata"]["deletionTimestamp"].isNull else { throw Absent() }
    let wanted = Self.mirror(of: pod.object, node: node)
    do {
      let made = try await client.create(.pods, namespace: pod.namespace, wanted)
      note(made, of: pod.uid)
      return made
    } catch let error as StatusError where error.reason == .alreadyExists {
      let found = try await client.get(.pods, namespace: pod.namespace, name: pod.name)
      let annotations = found["metadata"]["annotations"]
      if annotations[StaticManifest.mirrorAnnotation].string == pod.uid {
        note(found, of: pod.uid)
        return found
      }
      // It shows what the file said before. Somebody's own pod of that name is left alone.
      if annotations.has(StaticManifest.mirrorAnnotation) { try await remove(found) }
      throw Absent()
    }
  }

  /// The object to create for a static pod. Pure.
  static func mirror(of pod: Value, node: Value) -> Value {
    var mirror = pod
    mirror["kind"] = "Pod"
    mirror["apiVersion"] = "v1"
    mirror["metadata"]["annotations"][StaticManifest.mirrorAnnotation] = pod["metadata"]["uid"]
    for key in ["uid", "creationTimestamp"] { mirror["metadata"].remove(key) }
    mirror["metadata"]["ownerReferences"] = [
      [
        "apiVersion": "v1", "kind": "Node", "name": node["metadata"]["name"],
        "uid": node["metadata"]["uid"], "controller": true,
      ]
    ]
    mirror.remove("status")
    return mirror
  }

  /// What an earlier agent published last of a pod. Without it a pod that is ready would begin as one that isn't.
  func lastStatus(of uid: String) -> Value { (try? Disk.readJSON(statusFile(uid))) ?? .null }

  private func statusFile(_ uid: String) -> String { paths.pod(uid) + "/status.json" }

  // MARK: PodAPI

  func publish(_ status: Value, of pod: PodManifest) async throws -> Value? {
    let pauses = state.withLock { $0.pausesUntil.map { MonotonicTime.now < $0 } ?? false }
    if pauses { throw Absent() }
    do {
      let mirror = try await mirror(of: pod)
      guard let published = try await base.publish(status, of: PodManifest(mirror)) else {
        forget(of: pod.uid)
        throw Absent()
      }
      note(published, of: pod.uid)
      // It fails before the pod has files, when there is nothing to go on from.
      try? await Disk.onThread { [file = statusFile(pod.uid)] in
        // Read only while the pod's sandbox runs.
        try Disk.write(published["status"], to: file, isDurable: false)
      }
      var object = pod.object
      object["status"] = published["status"]
      return object
    } catch is Absent {
      throw Absent()
    } catch {
      state.withLock { $0.pausesUntil = MonotonicTime.now + Limits.pause }
      throw error
    }
  }

  func delete(_ pod: PodManifest) async throws {
    guard let mirror = state.withLock({ $0.mirrors.removeValue(forKey: pod.uid) }) else { return }
    try await remove(mirror)
  }

  /// A static pod has no account.
  func token(
    audience: String?, seconds: Int64, for pod: PodManifest
  ) async throws -> (token: String, renewAfter: Duration)? { nil }

  func services(in namespace: String) async -> [Value] { base.knownServices(in: namespace) }

  func configMap(namespace: String, name: String) async throws -> Value? {
    try await base.configMap(namespace: namespace, name: name)
  }

  func secret(namespace: String, name: String) async throws -> Value? {
    try await base.secret(namespace: namespace, name: name)
  }

  func handler(ofRuntimeClass name: String) async throws -> String {
    try await base.handler(ofRuntimeClass: name)
  }

  /// Static pods can't refer to objects of the API that the scheduler would have looked at.
  func volume(ofClaim name: String, for pod: PodManifest) async throws -> Value {
    throw PreparationError("static pods can't use the claim \"\(name)\"")
  }

  func follow(
    _ references: Set<ObjectReference>, for pod: PodManifest,
    changed: @escaping @Sendable () -> Void
  ) { base.follow(references, for: pod, changed: changed) }

  func announce(_ announcement: PodLifecycle.Announcement, about pod: PodManifest) {
    base.announce(announcement, about: pod)
  }
}

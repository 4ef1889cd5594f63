import KubeAPI
import KubeClient
import SimulatedMachines

/// Compares a watch of one resource, and an informer, with the store's history.
final class WatchChecker: @unchecked Sendable {
  private let story: Story
  private var history: [Write] = []
  private let type: ResourceType
  private let initial: [ObjectKey: String]
  private var list: AnyObjectView { AnyObjectView(["kind": Value(type.kind.kind + "List")]) }

  init(_ type: ResourceType, _ cluster: Cluster) {
    (self.type, story) = (type, cluster.story)
    initial = cluster.state.objects[type.kind.kind, default: [:]].mapValues { AnyObjectView($0).resourceVersion }
  }

  func note(_ write: Write) { if write.kind == type.kind.kind { history.append(write) } }

  /// Resumes one watch again and again, each time at any server.
  func watch(_ cluster: Cluster) async throws {
    var revision: Int64 = cluster.store.revision.rawValue
    while true {
      do {
        let client: APIClient = try cluster.client(as: "admin")
        for try await event in try await client.watch(type, resourceVersion: String(revision), timeoutSeconds: 20) {
          revision = check(event, after: revision)
        }
      } catch {
        if (error as? StatusError)?.code == 410 { revision = cluster.store.revision.rawValue }
      }
      try await world.sleep(for: .seconds(1))
    }
  }

  private func check(_ event: WatchEvent, after revision: Int64) -> Int64 {
    let next: Write? = history.reversed().prefix { $0.revision > revision }.last
    let (item, isRightKind): (Value, Bool)
    switch event {
    case .bookmark(let text):
      let mark: Int64 = Int64(text) ?? 0
      story.check(
        mark >= revision && mark < next?.revision ?? .max, .watches, list, "got bookmark \(mark) after \(revision)")
      return mark
    case .added(let object): (item, isRightKind) = (object, next?.isCreation == true)
    case .modified(let object): (item, isRightKind) = (object, next?.isCreation == false && next?.isRemoval == false)
    case .deleted(let object): (item, isRightKind) = (object, next?.isRemoval == true)
    }
    let view = AnyObjectView(item)
    story.check(
      isRightKind && Int64(view.resourceVersion) == next?.revision && view.status == next?.object.status, .watches,
      view,
      "came at revision \(view.resourceVersion) after \(revision); the next change is \(next?.text ?? "none")")
    return next?.revision ?? revision
  }

  /// An informer never goes back, and holds exactly the objects of its revision.
  func inform(_ client: APIClient) async throws {
    let informer = Informer(type, client: client, log: story.log)
    Task { await informer.run() }
    var (revision, applied, expected): (Int64, Int, [ObjectKey: String]) = (0, 0, initial)
    while true {
      try await world.sleep(for: .seconds(1))
      guard informer.revision != revision else { continue }
      story.check(informer.revision > revision, .watches, list, "went back from \(revision) to \(informer.revision)")
      revision = informer.revision
      for write in history[applied...].prefix(while: { $0.revision <= revision }) {
        expected[write.key] = write.isRemoval ? nil : String(write.revision)
        applied += 1
      }
      let cached: [AnyObjectView] = informer.unordered().map(AnyObjectView.init)
      for item in cached {
        story.check(
          expected[ObjectKey(item.object)] == item.resourceVersion, .watches, item,
          "is stale in an informer at \(revision)")
      }
      story.check(cached.count == expected.count, .watches, list, "lacks an object in an informer at \(revision)")
    }
  }
}

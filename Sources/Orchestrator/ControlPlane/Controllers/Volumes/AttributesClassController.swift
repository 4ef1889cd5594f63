import KubeAPI
import KubeClient

/// Keeps a deleted VolumeAttributesClass until no claim or volume names it.
struct AttributesClassController: Sendable {
  private static let protection: String = "kubernetes.io/vac-protection"
  /// How often a deleted class that is in use is looked at.
  private static let interval: Duration = .seconds(2)
  private let client: APIClient
  /// Not a shared informer: all controllers wait for those to sync, and API servers before 1.34 lack this kind.
  private let classes: Informer
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let classes = Informer(.volumeAttributesClasses, client: context.client, log: context.log)
    let users = [context.informer(.volumeClaims), context.informer(.volumes)]
    (self.classes, client) = (classes, context.client)
    classes.addHandler { queue.add(ObjectKey($0.object)) }
    reconciler = Reconciler(name: "vacprotection", queue: queue, workers: 1, log: context.log) { key in
      guard let own = classes.get(key).map(AnyObjectView.init),
        try await !context.restore(protection: Self.protection, of: own, .volumeAttributesClasses),
        own.isBeingDeleted, own.finalizers.contains(Self.protection)
      else { return }
      func namesClass(_ object: Value) -> Bool { Self.classNames(in: object).contains(Value(key.name)) }
      var isUsed = users.contains { $0.unordered().contains(where: namesClass) }
      // The caches may lack a new claim or volume.
      for informer in users where !isUsed {
        isUsed = try await context.client.list(informer.type)["items"].elements.contains(where: namesClass)
      }
      if isUsed { return queue.add(key, after: Self.interval) }
      try await context.remove(finalizer: Self.protection, from: own, .volumeAttributesClasses)
    }
  }

  func run() async {
    guard await client.serves(classes.type) else { return }
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await classes.run() }
      await reconciler.run()
    }
  }

  private static func classNames(in object: Value) -> [Value] {
    [
      object["spec"]["volumeAttributesClassName"], object["status"]["currentVolumeAttributesClassName"],
      object["status"]["modifyVolumeStatus"]["targetVolumeAttributesClassName"],
    ]
  }
}

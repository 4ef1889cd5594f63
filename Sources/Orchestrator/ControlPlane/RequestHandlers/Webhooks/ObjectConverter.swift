import KubeAPI
import KubeSchema
import Synchronization

/// Brings objects of custom kinds into the version that somebody wants, by the webhook that their definition names.
///
/// # The problem
///
/// The store has each object in one version, while clients read, write and watch others, and only a program that comes
/// with the definition knows the way between them. Each question to it is a request over the network, with which every
/// reader waits.
///
/// # The design
///
/// The store and the cache hold objects as they were written: in the definition's storage version, or in an older one
/// until somebody writes them again. Whoever answers a client asks here first, at the edge: what comes back is in the
/// client's version, and the pipeline behind it knows nothing of conversion. `CustomVersions` prunes and defaults
/// before and after the webhook. In a list, objects that need no webhook come back as they are: their defaults can be
/// large, so `StoredObject.value(servedBy:)` adds them while the response is written.
///
/// A list goes in few questions, and so do the events of a watch that wait together. What was converted is
/// remembered until the object or any definition changes: a patch reads its object several times, and many clients may
/// watch one version.
///
/// # Worked example
///
/// A definition stores `v2`. `kubectl get` in `v1` takes three objects from the cache and sends them in one
/// ConversionReview. `kubectl edit` then reads one of them (remembered), writes it in `v1`, which is converted to `v2`
/// for the store, and is answered with that converted back, so that it sees what is lost on the way.
///
/// Selectors look at the converted objects (`ListOptions.selectsConverted`).
/// Source: Kubernetes, "Versions in CustomResourceDefinitions".
final class ObjectConverter: Sendable {
  enum Limits {
    /// How long a webhook may take.
    static let timeout: Duration = .seconds(30)
    /// Objects in one question, and their bytes unless it is one object; a longer list goes in several.
    static let questionObjects = 2_000
    static let questionBytes = 1 << 20
    /// An answer: versions may differ in length.
    static let answerBytes = 16 << 20
    /// Objects that are remembered, and their bytes. Beyond either all are forgotten.
    static let remembered = 20_000
    static let rememberedBytes = 64 << 20
  }

  private struct Memory {
    /// The definitions by which these were converted.
    var definitions: Int64 = 0
    /// By version and key.
    var objects: [String: (original: StoredObject, converted: StoredObject)] = [:]
    /// Of the converted objects.
    var bytes: Int = 0
  }

  private let client: WebhookClient
  private let scheme: @Sendable () -> Scheme
  private let uid: @Sendable () -> String
  private let memory = Mutex(Memory())

  init(
    client: WebhookClient, scheme: @escaping @Sendable () -> Scheme,
    uid: @escaping @Sendable () -> String
  ) {
    self.client = client
    self.scheme = scheme
    self.uid = uid
  }

  // MARK: For readers

  /// An object as a resource serves it.
  func served(
    _ object: StoredObject, as resource: ResourceDefinition
  ) async throws(StatusError) -> StoredObject {
    if resource.storage.versions == nil { return object }
    let found: StoredObject = try await served([object], as: resource)[0]
    return found.isServed(by: resource) ? found : StoredObject(found, as: resource.read(found.value), isServed: true)
  }

  /// Objects in their order, with those converted that need the webhook.
  func served(
    _ objects: [StoredObject], as resource: ResourceDefinition
  ) async throws(StatusError) -> [StoredObject] {
    guard resource.storage.webhook != nil, let versions: CustomVersions = resource.storage.versions else {
      return objects
    }
    let version = resource.kind.apiVersion
    var result = objects
    var places: [Int] = []
    let current = scheme()
    let definitions = current.revision
    for (index, object) in objects.enumerated() where object.source == nil {
      let stored: String = object.standing(in: versions).apiVersion
      if stored == version || !versions.has(stored) { continue }
      if let known = remembered(object, version, definitions) {
        result[index] = known
        continue
      }
      places.append(index)
    }
    for question in Self.questions(about: places, in: objects) {
      // Defaults may make a question far larger than the stored objects. Past the bound, objects go without them.
      var budget: Int = Limits.answerBytes
      let asked: [Value] = question.map { (index: Int) -> Value in
        let value: Value = budget < 0 ? objects[index].value : versions.normalized(objects[index].value)
        budget -= value.jsonLength(upTo: max(budget, 0))
        return value
      }
      let converted = try await convert(asked, to: resource, of: resource.storage)
      for (index, value) in zip(question, converted) {
        let fields = current.storage.fields(of: value, prefix: resource.storageKeyPrefix(), isConverted: true)
        result[index] = StoredObject(objects[index], as: value, fields: fields, isServed: true)
        remember(result[index], for: objects[index], version, definitions)
      }
    }
    return result
  }

  /// Splits the indices of objects into those of each question. Only one question's objects are parsed at a time.
  private static func questions(about places: [Int], in objects: [StoredObject]) -> [[Int]] {
    var questions: [[Int]] = []
    var bytes = 0
    for place in places {
      bytes += objects[place].packed.count
      if questions.last?.count ?? .max >= Limits.questionObjects || bytes > Limits.questionBytes {
        questions.append([])
        bytes = objects[place].packed.count
      }
      questions[questions.count - 1].append(place)
    }
    return questions
  }

  private func remembered(
    _ object: StoredObject, _ version: String, _ definitions: Int64
  ) -> StoredObject? {
    memory.withLock { memory in
      guard memory.definitions == definitions, let known = memory.objects[version + object.key],
        // The same revision isn't enough: a dry run gives its object that of the one which it leaves alone.
        known.original === object || known.original.json == object.json
      else { return nil }
      return known.converted
    }
  }

  private func remember(
    _ converted: StoredObject, for object: StoredObject, _ version: String, _ definitions: Int64
  ) {
    memory.withLock { memory in
      if memory.definitions > definitions { return }
      let isFull = memory.objects.count >= Limits.remembered || memory.bytes > Limits.rememberedBytes
      if memory.definitions < definitions || isFull { memory = Memory(definitions: definitions) }
      let replaced = memory.objects.updateValue((object, converted), forKey: version + object.key)
      memory.bytes += converted.packed.count - (replaced?.converted.packed.count ?? 0)
    }
  }

  // MARK: For writers

  /// An object that a resource serves, as the store is to have it. A custom resource may be in any of its versions.
  ///
  /// - Parameter replaced: the object that an update replaces.
  func stored(
    _ object: Value, of resource: ResourceDefinition, replacing replaced: StoredObject?
  ) async throws(StatusError) -> Value {
    guard let versions: CustomVersions = resource.storage.versions else { return resource.storage.stored(object) }
    guard versions.has(object["apiVersion"].string ?? "") else { return object }
    if let replaced, let version: String = replaced.strandedVersion(in: resource) {
      // The cache didn't show the object as stranded when the request began, so its fields have been pruned already.
      guard versions.isForStrandedObjects else { throw .conflict(resource.groupResource, name: replaced.name) }
      guard versions.fits(object) else {
        var kept: Value = object
        kept["apiVersion"] = Value(version)
        return kept
      }
    }
    if resource.storage.webhook == nil { return versions.stored(object) }
    return try await convert([object], to: nil, of: resource.storage)[0]
  }

  /// An object as another version of its resource has it. What is of another kind, such as a Scale, stays as it is.
  func converted(
    _ object: Value, to resource: ResourceDefinition
  ) async throws(StatusError) -> Value {
    guard resource.storage.webhook != nil, let kind = GroupVersionKind(of: object),
      kind.group == resource.kind.group, kind.kind == resource.kind.kind
    else { return object }
    return try await convert([object], to: resource, of: resource.storage)[0]
  }

  /// A request as it is shown to a webhook that knows this version.
  func converted(
    _ request: AdmissionRequest, to version: ResourceDefinition
  ) async throws(StatusError) -> AdmissionRequest {
    if version.storage.webhook == nil { return request }
    var request = request
    request.object = try await converted(request.object, to: version)
    request.old = try await converted(request.old, to: version)
    return request
  }

  // MARK: Asking

  /// - Parameter resource: nil for the version of the store.
  private func convert(
    _ objects: [Value], to resource: ResourceDefinition?, of storage: StorageForm
  ) async throws(StatusError) -> [Value] {
    let version = Value((resource?.kind ?? storage.kind).apiVersion)
    let places = objects.indices.filter { objects[$0]["apiVersion"] != version }
    var result = objects
    if !places.isEmpty { try await ask(about: places[...], in: &result, to: resource, of: storage) }
    return result
  }

  private func ask(
    about places: ArraySlice<Int>, in objects: inout [Value], to resource: ResourceDefinition?,
    of storage: StorageForm
  ) async throws(StatusError) {
    guard let webhook = storage.webhook else { return }
    do throws(ConversionReview.Failure) {
      let review = try ConversionReview(
        places.map { objects[$0] }, to: resource, of: storage, uid: uid())
      let answer = try await ask(ExtensionAddress(webhook.client), review)
      for (place, object) in zip(places, try review.objects(in: answer)) { objects[place] = object }
    } catch {
      throw StatusError(code: 500, reason: .unknown, message: error.message)
    }
  }

  private func ask(
    _ address: ExtensionAddress, _ review: ConversionReview
  ) async throws(ConversionReview.Failure) -> Value {
    let query = "?timeout=\(Limits.timeout.components.seconds)s"
    do throws(WebhookFailure) {
      return try await client.ask(
        address, query: query, timeout: Limits.timeout, review.question,
        limit: Limits.answerBytes)
    } catch {
      let url = address.target.map { "\($0)\(query)" } ?? ""
      throw review.failure("Post \(quoted(url)): \(error.reason)")
    }
  }
}

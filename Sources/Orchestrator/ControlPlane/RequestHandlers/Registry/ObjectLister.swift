import EtcdTransport
import KubeAPI
import KubeSchema
import Primitives

/// Reads one page of a list, from the watch cache where that is allowed and from the store otherwise.
package struct ObjectLister: Sendable {
  enum Limits {
    /// Records per request to the store.
    static let storePage = 500
  }

  /// What a list found.
  package struct Page {
    package var objects: [StoredObject]
    package var revision: Revision
    var continuation: ListOptions.Continuation?
    /// How many objects are left; known only without selectors.
    var remaining: Int?

    var metadata: Value {
      var metadata: Value = ["resourceVersion": Value(String(revision.rawValue))]
      if let continuation {
        metadata["continue"] = Value(continuation.token)
        if let remaining, remaining > 0 { metadata["remainingItemCount"] = Value(remaining) }
      }
      return metadata
    }
  }

  let reader: ObjectReader

  package init(reader: ObjectReader) { self.reader = reader }

  /// Finds out where a list is to be read, and reads it.
  ///
  /// | asked for | read from |
  /// |---|---|
  /// | nothing | the cache, once it has reached the revision that the store has now |
  /// | resourceVersion=0 | the cache as it is |
  /// | NotOlderThan N | the cache, once it has reached N |
  /// | Exact N, or a continue token | the store at that revision |
  /// | a continue token and a selector | the cache, if nothing has changed since that revision |
  package func page(
    _ resource: ResourceDefinition, namespace: String, _ options: ListOptions
  ) async throws(StatusError) -> Page {
    func checkDecrypted() throws(StatusError) {
      try reader.cache.checkDecrypted(
        prefix: resource.storageKeyPrefix(), namespace: namespace, name: options.fields.exactValue(of: "metadata.name"),
        listed: resource.groupResource)
    }
    // Before and after: the cache may take in such an object, or lose it, while the page is read.
    try checkDecrypted()
    let page =
      options.selectsConverted
      ? try await convertedPage(resource, namespace, options) : try await read(resource, namespace, options)
    try checkDecrypted()
    return page
  }

  /// The matches among objects that a webhook has converted, in the requested version. Reads and converts chunk after
  /// chunk, all at one revision, until the page is full.
  private func convertedPage(
    _ resource: ResourceDefinition, _ namespace: String, _ options: ListOptions
  ) async throws(StatusError) -> Page {
    var candidates = options.beforeConversion
    candidates.limit = options.limit.map { max($0, Limits.storePage) }
    var matches: [StoredObject] = []
    while true {
      let chunk = try await read(resource, namespace, candidates)
      matches += try await reader.converter.served(chunk.objects, as: resource).filter(options.matches)
      guard let next = chunk.continuation, matches.count <= options.limit ?? .max else {
        return page(of: matches[...], resource.storageKeyPrefix(), at: chunk.revision, options)
      }
      candidates.continuation = next
    }
  }

  private func read(
    _ resource: ResourceDefinition, _ namespace: String, _ options: ListOptions
  ) async throws(StatusError) -> Page {
    if let continuation = options.continuation {
      if let page = await quietPage(resource, namespace, options, behind: continuation) { return page }
      return try await storePage(
        resource, namespace, options, at: continuation.revision, after: continuation.last)
    }
    switch (options.revision, options.match) {
    case (nil, _):
      let revision = try await storing { () throws(StoreError) in try await reader.revisions.read() }
      if await reader.cache.wait(for: revision, atMost: WatchCache.Limits.consistencyWait) {
        return cachePage(resource, namespace, options)
      }
      return try await storePage(resource, namespace, options, at: nil, after: nil)
    case (let revision?, .exact):
      return try await storePage(resource, namespace, options, at: revision, after: nil)
    case (let revision?, nil) where options.limit != nil && revision > .zero:
      // What "exact" was before there was a word for it.
      return try await storePage(resource, namespace, options, at: revision, after: nil)
    case (let revision?, _):
      try await reader.waitForCache(revision)
      return cachePage(resource, namespace, options)
    }
  }

  private func cachePage(
    _ resource: ResourceDefinition, _ namespace: String, _ options: ListOptions
  ) -> Page {
    let prefix = resource.storageKeyPrefix()
    let (objects, revision) = reader.cache.list(
      prefix: prefix, namespace: namespace.isEmpty ? nil : namespace, node: options.node)
    return page(of: objects, prefix, at: revision, options)
  }

  /// The next chunk of a selector's matches where nothing of the resource has changed since the first one. The store
  /// knows no selectors: all objects would have to come from there.
  ///
  /// - Returns: nil where the store has to be read, or has to say what is wrong.
  private func quietPage(
    _ resource: ResourceDefinition, _ namespace: String, _ options: ListOptions,
    behind continuation: ListOptions.Continuation
  ) async -> Page? {
    let prefix = resource.storageKeyPrefix()
    let key = prefix + continuation.last
    guard Self.isSelective(options), let revision = continuation.revision,
      key.hasPrefix(resource.storageKeyPrefix(namespace: namespace)),
      let objects = reader.cache.list(
        prefix: prefix, namespace: namespace.isEmpty ? nil : namespace, behind: key, at: revision)
    else { return nil }
    // What was compacted away has expired, though it is known here.
    var query = StoreQuery(.key(Array(prefix.utf8)))
    query.revision = revision
    query.keysOnly = true
    do throws(StoreError) { _ = try await reader.store.read(query) } catch { return nil }
    return page(of: objects, prefix, at: revision, options)
  }

  private static func isSelective(_ options: ListOptions) -> Bool {
    !options.labels.isEverything || !options.fields.isEverything
  }

  /// The first matches among a resource's objects.
  private func page(
    of objects: ArraySlice<StoredObject>, _ prefix: String, at revision: Revision, _ options: ListOptions
  ) -> Page {
    var page = Page(objects: [], revision: revision)
    let isSelective = Self.isSelective(options)
    let limit = options.limit ?? Int.max
    for (offset, object) in objects.enumerated() where !isSelective || options.matches(object) {
      if page.objects.count == limit {
        guard let last = page.objects.last else { break }
        page.continuation = ListOptions.Continuation(
          revision: revision, last: String(last.key.dropFirst(prefix.count)))
        if !isSelective { page.remaining = objects.count - offset }
        break
      }
      page.objects.append(object)
    }
    return page
  }

  private func storePage(
    _ resource: ResourceDefinition, _ namespace: String, _ options: ListOptions,
    at revision: Revision?, after last: String?
  ) async throws(StatusError) -> Page {
    let scope = resource.storageKeyPrefix(namespace: namespace)
    let whole = resource.storageKeyPrefix()
    var query = StoreQuery(.prefix(Array(scope.utf8)))
    query.revision = revision
    // One object's past is one key's.
    if last == nil, !namespace.isEmpty || !resource.isNamespaced,
      let name = options.fields.exactValue(of: "metadata.name")
    {
      query.range = .key(Array(resource.storageKey(namespace: namespace, name: name).utf8))
    }
    if let last {
      let start = whole + last
      // A token from another list must not open a door to other keys.
      guard start.hasPrefix(scope) else { throw .badRequest("continue key is not valid") }
      query.range.first = Array(start.utf8) + [0]
    }
    let limit = options.limit ?? Int.max
    let isSelective = Self.isSelective(options)
    var page = Page(objects: [], revision: revision ?? .zero)
    while true {
      query.limit = isSelective ? Limits.storePage : min(limit, Limits.storePage)
      let answer: StorePage
      do throws(StoreError) {
        answer = try await reader.store.read(query)
      } catch {
        // Informers recognize this error by its cause and then list without a revision, as they must after a restore.
        if error.code == .futureRevision, let revision {
          throw .resourceVersionTooLarge(
            UInt64(clamping: revision.rawValue), current: UInt64(clamping: reader.cache.revision.rawValue))
        }
        guard error.code == .compacted, last != nil else { throw StatusError(error) }
        throw Self.expiredContinuation
      }
      if query.revision == nil {
        query.revision = answer.revision
        page.revision = answer.revision
      }
      for (offset, record) in answer.records.enumerated() {
        if record.decryptionFailure != nil, let name = options.fields.exactValue(of: "metadata.name"),
          !String(decoding: record.key, as: UTF8.self).hasSuffix("/" + name)
        {
          continue
        }
        let object = try reader.object(record, of: resource)
        if isSelective && !options.matches(object) { continue }
        page.objects.append(object)
        if page.objects.count == limit {
          let isLast = offset == answer.records.count - 1 && !answer.hasMore
          if !isLast {
            page.continuation = ListOptions.Continuation(
              revision: page.revision, last: String(object.key.dropFirst(whole.count)))
            if !isSelective { page.remaining = answer.count - offset - 1 }
          }
          return page
        }
      }
      guard answer.hasMore, let last = answer.records.last else { return page }
      query.range.first = last.key + [0]
    }
  }

  /// A page whose revision was compacted away: the client may go on at the newest revision instead, with
  /// the token that comes along, or begin again.
  private static var expiredContinuation: StatusError {
    .expired(
      "The provided continue parameter is too old to display a consistent list result. You can start "
        + "a new list without the continue parameter, or use the continue token in this response to "
        + "retrieve the remainder of the results. Continuing with the provided token results in an "
        + "inconsistent list - objects that were created, modified, or deleted between the time the "
        + "first chunk was returned and now may show up in the list.")
  }
}

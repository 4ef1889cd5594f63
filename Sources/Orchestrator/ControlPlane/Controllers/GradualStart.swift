import KubeClient

extension TaskGroup<Void> {
  /// Adds a task for each informer, such that only three wait for their first answer at a time.
  ///
  /// Each informer needs a TLS connection. On a slow machine, dozens of handshakes at once delay the renewal of the leader's
  /// lease beyond its deadline, and the next term begins with the same burst.
  mutating func startGradually<Item: Sendable>(
    _ informers: [Item], _ run: @escaping @Sendable (Item, _ answered: @Sendable () -> Void) async -> Void
  ) async {
    let (answers, sink) = AsyncStream.makeStream(of: Int.self)
    defer { sink.finish() }
    var iterator = answers.makeAsyncIterator()
    var waiting: Set<Int> = []
    for (index, informer) in informers.enumerated() {
      while waiting.count >= 3, let answered = await iterator.next() { waiting.remove(answered) }
      waiting.insert(index)
      addTask { await run(informer) { sink.yield(index) } }
    }
  }
}

extension Informer {
  /// - Parameter answered: called after each list, also one that failed.
  func run(answered: () -> Void) async { await run(listed: { answered() }, failed: { _ in answered() }) }
}

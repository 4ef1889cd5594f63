import HostEnvironment

extension WatchCache {
  /// A stream of wake-ups for a loop that reconciles something with cached objects: one at the start, and one after
  /// every change. Wake-ups that arrive while the loop is busy are coalesced. The watches end with the loop.
  ///
  /// - Parameter interval: the period of additional wake-ups that fire even without a change.
  package func changes(of sources: [(prefix: String, bucket: Bucket)], andEvery interval: Duration? = nil)
    -> AsyncStream<Void>
  {
    let (wakeUps, wakeUp) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    var tasks: [Task<Void, Never>] = sources.map { source in
      Task { await follow(source.prefix, source.bucket) { wakeUp.yield() } }
    }
    if let interval { tasks.append(Task { while (try? await Task.pause(for: interval)) != nil { wakeUp.yield() } }) }
    wakeUp.onTermination = { [tasks] _ in for task in tasks { task.cancel() } }
    return wakeUps
  }

  private func follow(_ prefix: String, _ bucket: Bucket, onChange: () -> Void) async {
    repeat {
      // The cache ends its watches when it is filled, the first time too.
      guard let watcher = watch(prefix: prefix, bucket: bucket, from: .now, matches: { _ in true }) else { continue }
      while await watcher.next() != nil { onChange() }
      stop(watcher, prefix: prefix)
    } while (try? await Task.pause(for: .milliseconds(50))) != nil
  }
}

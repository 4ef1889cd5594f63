import Primitives
import Verification

/// The clients and watchers of a run.
struct RecordedLoad {
  private let recorder: Recorder
  private let clients: [RecordingClient]
  private let watchers: [RecordingWatcher]
  private let end = WatchEnd()
  private var asking: [Task<Void, Never>] = []
  private var watching: [Task<Int64, Never>] = []

  /// Four watches: all keys with previous values, a key range, puts only, and deletes only.
  private static let watches = [
    ModelWatch(ModelRange([0], end: [0]), startRevision: 1, wantsPrevious: true),
    ModelWatch(ModelRange(Array("key-03".utf8), end: Array("key-07".utf8)), startRevision: 1),
    ModelWatch(ModelRange([0], end: [0]), startRevision: 1, wantsDeletes: false),
    ModelWatch(ModelRange([0], end: [0]), startRevision: 1, wantsPuts: false, wantsPrevious: true),
  ]

  init(on target: RecordedCluster, clients count: Int, rate: Int, recorder: Recorder, random: inout RandomSource) {
    self.recorder = recorder
    clients = (0..<count).map { number in
      RecordingClient(
        number: number, target: target, recorder: recorder,
        interval: .microseconds(1_000_000 * count / rate), random: random.split())
    }
    watchers = Self.watches.enumerated().map { number, watch in
      RecordingWatcher(number: number, target: target, recorder: recorder, watch: watch, random: random.split())
    }
  }

  mutating func start() {
    watching = watchers.map { watcher in
      Task { [end] in
        var watcher = watcher
        return await watcher.run(until: end)
      }
    }
    asking = clients.map { client in
      Task {
        var client = client
        await client.run()
      }
    }
  }

  func stopClients() async {
    recorder.stop()
    for task in asking { await task.value }
  }

  /// Waits until every watcher has seen the last revision.
  func stopWatchers(at revision: Int64) async throws {
    end.set(revision: revision, seconds: 30)
    var reached: [Int64] = []
    for task in watching { reached.append(await task.value) }
    for (number, next) in reached.enumerated() where next <= revision {
      throw FaultRunFailure(
        "watcher \(number) knows of nothing from revision \(next) on, 30 s after the last change, of \(revision)")
    }
  }
}

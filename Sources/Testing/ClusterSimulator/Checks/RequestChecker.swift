import KubeAPI
import KubeClient

/// One request, one effect. Each tracked request adds an entry of its own to a Widget.
final class RequestChecker: @unchecked Sendable {
  private let story: Story
  /// By entry: how often it was written, and whether its request was refused.
  private var entries: [(count: Int, isRefused: Bool)] = []
  private let journal: AnyObjectView = AnyObjectView(
    ["kind": "Widget", "metadata": ["name": "journal", "namespace": Value(Manifest.namespaces[0])]])

  init(_ story: Story) { self.story = story }

  func track(_ request: (_ entry: Value) async throws -> Void) async {
    let entry: Int = entries.count
    entries.append((0, false))
    do {
      try await request(Value(entry))
      story.check(entries[entry].count == 1, .oneEffect, journal, "lacks the acknowledged entry \(entry)")
    } catch {
      entries[entry].isRefused = !error.leavesOutcomeUnknown
      check(entry)
    }
  }

  func check(_ write: Write) {
    guard write.kind == "Widget", !write.isRemoval else { return }
    let (old, new) = (write.old["spec"]["entries"].elements, write.new["spec"]["entries"].elements)
    story.check(new.starts(with: old), .oneEffect, journal, "has lost an entry")
    for entry in new.dropFirst(old.count).compactMap(\.int) {
      entries[entry].count += 1
      check(entry)
    }
  }

  private func check(_ entry: Int) {
    let (count, isRefused) = entries[entry]
    story.check(count <= 1, .oneEffect, journal, "has entry \(entry) twice")
    story.check(count == 0 || !isRefused, .oneEffect, journal, "has entry \(entry), whose request was refused")
  }
}

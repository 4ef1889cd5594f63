import Synchronization

/// A value that may be replaced while requests read it. While there is none, a read takes no lock.
package final class Replaceable<Content: Sendable>: Sendable {
  private let hasContent: Atomic<Bool> = Atomic(false)
  private let content: Mutex<Content?> = Mutex(nil)

  package init() {}

  var isSet: Bool { hasContent.load(ordering: .acquiring) }
  package var current: Content? { isSet ? content.withLock { $0 } : nil }

  package func replace(by new: Content?) {
    content.withLock { content in
      content = new
      hasContent.store(new != nil, ordering: .releasing)
    }
  }
}

import Synchronization

/// What a client is told besides its answer, gathered while its request is under way.
final class Warnings: Sendable {
  enum Limits {
    /// Of all warnings together; those that come when these are used up are left out. Source: Kubernetes, "Dynamic
    /// Admission Control", webhook response.
    static let characters = 4_096
  }

  private let state = Mutex((texts: [String](), characters: 0))

  /// In the order in which they came, each once.
  var all: [String] { state.withLock { $0.texts } }

  func add(_ new: [String]) {
    state.withLock { state in
      for text in new where !text.isEmpty {
        // Scalars: one `Character` may have any number of them.
        let characters = state.characters + text.unicodeScalars.count
        guard characters <= Limits.characters, !state.texts.contains(text) else { continue }
        state.texts.append(text)
        state.characters = characters
      }
    }
  }
}

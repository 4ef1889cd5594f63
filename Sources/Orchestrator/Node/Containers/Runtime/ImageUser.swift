import KubeAPI

/// An image's `USER`, with a pod's `runAsUser` and `runAsGroup` in place of the parts that they override.
///
/// Both runtimes accept only the ids that Kubernetes does. A larger id may wrap around to 0, and to the kernel
/// 4294967295 means "unchanged", which would leave the process root.
struct ImageUser {
  enum Part: Equatable {
    case id(Int64)
    case name(String)

    /// Nil for an empty text. A number too large for `Int64` is clamped, so that it never passes for a name.
    init?(_ text: String) {
      guard let first: UInt8 = text.utf8.first else { return nil }
      let digits: Substring.UTF8View = text.utf8.dropFirst("+-".utf8.contains(first) ? 1 : 0)
      let isNumber: Bool = !digits.isEmpty && digits.allSatisfy("0123456789".utf8.contains)
      self = isNumber ? .id(Int64(text) ?? .max) : .name(text)
    }
  }

  private static let validIDs: ClosedRange<Int64> = 0...Int64(Int32.max)

  let user: Part
  /// Nil stands for the user's group in `/etc/passwd`.
  let group: Part?

  init(_ text: String, userID: Int64?, groupID: Int64?) throws {
    let parts: [Part?] = text.utf8.split(separator: UInt8(ascii: ":"), maxSplits: 1, omittingEmptySubsequences: false)
      .map { Part(String(decoding: $0, as: UTF8.self)) }
    user = userID.map(Part.id) ?? parts[0] ?? .id(0)
    group = groupID.map(Part.id) ?? (userID == nil && parts.count == 2 ? parts[1] : nil)
    if case .id(let id) = user { try Self.checked(id, userID == nil ? "the image's user id" : "runAsUser") }
    if case .id(let id)? = group { try Self.checked(id, groupID == nil ? "the image's group id" : "runAsGroup") }
  }

  @discardableResult
  static func checked(_ id: Int64, _ subject: String) throws -> UInt32 {
    guard validIDs.contains(id) else { throw RuntimeError(.invalidConfiguration, "\(subject) \(id) is out of range") }
    return UInt32(id)
  }

  /// Checks `process.user` of an OCI configuration, which includes the ids from the image's passwd and group files.
  static func check(resolved user: Value) throws {
    try checked(user["uid"].integer ?? 0, "the container's user id")
    for id in ([user["gid"]] + user["additionalGids"].elements).compactMap(\.integer) {
      try checked(id, "the container's group id")
    }
  }
}

extension ContainerConfiguration {
  /// Enforces `runAsNonRoot`, with kubelet's messages.
  ///
  /// - Parameter pod: `NAME_NAMESPACE(UID)`.
  func checkNonRoot(_ user: ImageUser.Part, pod: String) throws {
    guard security.mustNotBeRoot else { return }
    let problem: String
    switch user {
    case .id(0) where security.userID != nil: problem = "container's runAsUser breaks non-root policy"
    case .id(0): problem = "container has runAsNonRoot and image will run as root"
    case .id: return
    case .name(let name):
      problem = "container has runAsNonRoot and image has non-numeric user (\(name)), cannot verify user is non-root"
    }
    throw RuntimeError(.invalidConfiguration, "\(problem) (pod: \"\(pod)\", container: \(name))")
  }
}

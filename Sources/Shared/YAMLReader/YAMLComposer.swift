import Primitives

/// Reads the documents of a text as Go's parser does for etcd and Kubernetes: the last value of a repeated key counts.
public struct YAMLComposer {
  public enum Limits {
    /// Aliases make a small text large. Together they may stand for as much as the API's greatest request has.
    public static let aliasedBytes: Int = 3 << 20
    /// The composer and its callers recurse.
    public static let nestingDepth: Int = 512
    /// Further repeated keys are not listed.
    public static let repeatedKeys: Int = 100
  }

  /// A key that its mapping has already.
  public struct RepeatedKey: Sendable {
    public let line: Int
    public let key: String
    /// As `spec.containers[0].image`.
    public let path: String
    /// Whether one of the two came by a merge key, which is how defaults are overridden.
    public let isMerged: Bool
  }

  private typealias Event = YAMLEvents.Event

  private enum Step {
    case key(String)
    case index(Int)
  }

  private let events: YAMLEvents
  private let ownKeysWin: Bool
  private let keyText: (YAMLNode.Scalar) throws(YAMLFailure) -> String?
  public private(set) var repeatedKeys: [RepeatedKey] = []
  /// The way from the root to the node that is being read.
  private var path: [Step] = []
  /// The anchored nodes by name, each with the amount that it added to `size`.
  private var anchors: [String: (node: YAMLNode, size: Int)] = [:]
  /// The approximate length as JSON so far, and how much of it came from aliases.
  private var size: Int = 0
  private var aliased: Int = 0
  /// Members that merge keys have copied. Nested merges copy the same members at every level.
  private var copied: Int = 0

  /// - Parameters:
  ///   - bytes: UTF-8 or, with a byte order mark, UTF-16.
  ///   - ownKeysWin: whether a mapping's own keys win over those of `<<` wherever they stand, as YAML specifies. In
  ///     Kubernetes the later key wins.
  ///   - keyText: the key that a scalar stands for; nil if it can't be one.
  public init(_ bytes: [UInt8], ownKeysWin: Bool, keyText: @escaping (YAMLNode.Scalar) throws(YAMLFailure) -> String?) {
    (events, self.ownKeysWin, self.keyText) = (YAMLEvents(bytes), ownKeysWin, keyText)
  }

  /// The next document; nil at the end of the text.
  public mutating func nextDocument() throws(YAMLFailure) -> YAMLNode? {
    guard let event = try nextInside() else { return nil }
    let root: YAMLNode = try node(event, depth: 0)
    // The parser reports stray text between the value and the document's end only when the next event is read.
    _ = try events.next()
    return root
  }

  /// Refuses whatever follows the documents that were read.
  public func expectEnd() throws(YAMLFailure) {
    guard let event = try nextInside() else { return }
    throw YAMLFailure(line: event.line, problem: "another document begins without a line of three dashes")
  }

  private mutating func node(_ event: Event, depth: Int) throws(YAMLFailure) -> YAMLNode {
    guard depth < Limits.nestingDepth else { throw Self.tooDeep(event) }
    let before: Int = size
    size += 2
    let node: YAMLNode
    switch event.kind {
    case .end: node = .scalar(YAMLNode.Scalar(text: "", tag: nil, isPlain: true, line: event.line))
    case .scalar(let text, let isPlain):
      size += text.utf8.count
      node = .scalar(YAMLNode.Scalar(text: text, tag: event.tag, isPlain: isPlain, line: event.line))
    case .alias(let name): node = try alias(name, event, depth: depth)
    case .sequence: node = try sequence(depth: depth + 1)
    case .mapping: node = try mapping(depth: depth + 1)
    }
    if let name = event.anchor { anchors[name] = (node, size - before) }
    return node
  }

  private mutating func child(_ event: Event, at step: Step, depth: Int) throws(YAMLFailure) -> YAMLNode {
    path.append(step)
    defer { path.removeLast() }
    return try node(event, depth: depth)
  }

  private static func tooDeep(_ event: Event) -> YAMLFailure {
    YAMLFailure(line: event.line, problem: "the document is nested too deeply")
  }

  private mutating func alias(_ name: String, _ event: Event, depth: Int) throws(YAMLFailure) -> YAMLNode {
    guard let anchor = anchors[name] else { throw YAMLFailure(line: event.line, problem: "unknown anchor referenced") }
    size += anchor.size
    aliased += anchor.size
    guard aliased <= Limits.aliasedBytes else {
      throw YAMLFailure(line: event.line, problem: "document contains excessive aliasing")
    }
    guard depth + anchor.node.nestingDepth < Limits.nestingDepth else { throw Self.tooDeep(event) }
    return anchor.node
  }

  /// The next event of a sequence, a mapping or the text; nil at its end.
  private func nextInside() throws(YAMLFailure) -> Event? {
    let event: Event = try events.next()
    if case .end = event.kind { return nil }
    return event
  }

  private mutating func sequence(depth: Int) throws(YAMLFailure) -> YAMLNode {
    var elements: [YAMLNode] = []
    while let event = try nextInside() { elements.append(try child(event, at: .index(elements.count), depth: depth)) }
    return .sequence(elements)
  }

  private mutating func mapping(depth: Int) throws(YAMLFailure) -> YAMLNode {
    var members: [YAMLNode.Member] = []
    var places: [ExactString: (index: Int, isMerged: Bool)] = [:]
    func set(_ member: YAMLNode.Member, isMerged: Bool) {
      let index: Int = places[ExactString(member.key)]?.index ?? members.count
      if index == members.count { members.append(member) } else { members[index] = member }
      places[ExactString(member.key)] = (index, isMerged)
    }
    while let event = try nextInside() {
      if case .scalar("<<", let isPlain) = event.kind,
        event.tag.map({ $0 == YAMLNode.Scalar.tagPrefix + "merge" }) ?? isPlain
      {
        for member in try mergedMembers(after: event, depth: depth) {
          if let place = places[ExactString(member.key)] {
            if ownKeysWin, !place.isMerged { continue }
            noteRepeated(member.key, event, isMerged: true)
          }
          set(member, isMerged: true)
        }
        continue
      }
      guard case .scalar(let scalar) = try node(event, depth: depth), let key = try keyText(scalar) else {
        throw YAMLFailure(line: event.line, problem: "invalid map key")
      }
      if let place = places[ExactString(key)] { noteRepeated(key, event, isMerged: place.isMerged) }
      set((key, try child(try events.next(), at: .key(key), depth: depth)), isMerged: false)
    }
    return .mapping(members)
  }

  /// The members that a merge key names. Of several mappings the first one wins, so its members come last.
  private mutating func mergedMembers(after event: Event, depth: Int) throws(YAMLFailure) -> [YAMLNode.Member] {
    var sources: [YAMLNode] = [try node(try events.next(), depth: depth)]
    if case .sequence(let elements) = sources[0] { sources = elements }
    var merged: [YAMLNode.Member] = []
    for source in sources.reversed() {
      guard case .mapping(let members) = source else {
        throw YAMLFailure(line: event.line, problem: "map merge requires map or sequence of maps as the value")
      }
      copied += members.count
      // A member has five bytes at least, so merged aliases reach their own limit first.
      guard copied <= Limits.aliasedBytes / 5 else {
        throw YAMLFailure(line: event.line, problem: "document contains excessive merging")
      }
      merged += members
    }
    return merged
  }

  private mutating func noteRepeated(_ key: String, _ event: Event, isMerged: Bool) {
    guard repeatedKeys.count < Limits.repeatedKeys else { return }
    var text: String = ""
    for step in path + [.key(key)] {
      switch step {
      case .key(let name): text += text.isEmpty ? name : "." + name
      case .index(let index): text += "[\(index)]"
      }
    }
    repeatedKeys.append(RepeatedKey(line: event.line, key: key, path: text, isMerged: isMerged))
  }
}

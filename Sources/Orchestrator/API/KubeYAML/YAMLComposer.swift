import KubeAPI

/// Builds a value from a document's parser events: follows aliases, resolves merge keys, and converts keys to strings.
struct YAMLComposer {
  private typealias Event = YAMLEvents.Event

  private let events: YAMLEvents
  private let scalars: YAML.Scalars
  private(set) var repeatedKeys: [YAML.RepeatedKey] = []
  /// The anchored values by name, each with the amount that it added to `size`.
  private var anchors: [String: (value: Value, size: Int)] = [:]
  /// The approximate length of the JSON so far, and how much of it came from aliases.
  private var size = 0
  private var aliased = 0
  /// Members that merge keys have copied. Nested merges copy the same members at every level.
  private var copied: Int = 0

  init(_ events: YAMLEvents, scalars: YAML.Scalars = .typed) {
    self.events = events
    self.scalars = scalars
  }

  /// The first document; null where there is none.
  mutating func document() throws(YAML.Failure) -> Value {
    let value = try node(try events.next(), .root, depth: 0)
    // The parser reports stray text between the value and the document's end only when the next event is read.
    _ = try events.next()
    return value
  }

  /// Refuses whatever follows the first document.
  func expectEnd() throws(YAML.Failure) {
    guard let event = try nextInside() else { return }
    throw YAML.Failure(line: event.line, problem: "another document begins without a line of three dashes")
  }

  private mutating func node(_ event: Event, _ path: FieldPath, depth: Int) throws(YAML.Failure) -> Value {
    guard depth < Value.Limits.nestingDepth else { throw Self.tooDeep(event) }
    let before = size
    size += 2
    let value: Value
    switch event.kind {
    case .end: value = .null
    case .scalar(let text, let isPlain) where scalars == .text:
      size += text.utf8.count
      value = isPlain && YAMLScalar.plain(text).isNull ? .null : .string(text)
    case .scalar(let text, let isPlain):
      size += text.utf8.count
      value = try YAMLScalar.value(text, tag: event.tag, isPlain: isPlain, line: event.line)
    case .alias(let name): value = try alias(name, event, depth: depth)
    case .sequence: value = try sequence(path, depth: depth + 1)
    case .mapping: value = try mapping(path, depth: depth + 1)
    }
    if let name = event.anchor { anchors[name] = (value, size - before) }
    return value
  }

  private static func tooDeep(_ event: Event) -> YAML.Failure {
    YAML.Failure(line: event.line, problem: "the document is nested too deeply")
  }

  private mutating func alias(_ name: String, _ event: Event, depth: Int) throws(YAML.Failure) -> Value {
    guard let anchor = anchors[name] else { throw YAML.Failure(line: event.line, problem: "unknown anchor referenced") }
    size += anchor.size
    aliased += anchor.size
    guard aliased <= YAML.Limits.aliasedBytes else {
      throw YAML.Failure(line: event.line, problem: "document contains excessive aliasing")
    }
    guard depth + anchor.value.nestingDepth < Value.Limits.nestingDepth else { throw Self.tooDeep(event) }
    return anchor.value
  }

  /// The next event of a sequence or a mapping; nil at its end.
  private func nextInside() throws(YAML.Failure) -> Event? {
    let event = try events.next()
    if case .end = event.kind { return nil }
    return event
  }

  private mutating func sequence(_ path: FieldPath, depth: Int) throws(YAML.Failure) -> Value {
    var elements: [Value] = []
    while let event = try nextInside() { elements.append(try node(event, path.index(elements.count), depth: depth)) }
    return .array(elements)
  }

  /// Later keys replace earlier ones, as in Kubernetes, including keys merged by `<<`. With `Scalars.text`, a mapping's
  /// own keys win regardless of their position, as YAML specifies.
  private mutating func mapping(_ path: FieldPath, depth: Int) throws(YAML.Failure) -> Value {
    var object = Value.Object()
    var merged: Set<String> = []
    while let event = try nextInside() {
      if case .scalar("<<", let isPlain) = event.kind, event.tag.map({ $0 == YAMLScalar.prefix + "merge" }) ?? isPlain {
        let sources = try node(try events.next(), path, depth: depth)
        // Of several mappings the first one wins.
        for source in (sources.array ?? [sources]).reversed() {
          copied += source.members.count
          // A member has five bytes at least, so merged aliases reach their own limit first.
          guard copied <= YAML.Limits.aliasedBytes / 5 else {
            throw YAML.Failure(line: event.line, problem: "document contains excessive merging")
          }
          guard source.object != nil else {
            throw YAML.Failure(line: event.line, problem: "map merge requires map or sequence of maps as the value")
          }
          for member in source.members
          where scalars == .typed || merged.contains(member.key) || object.find(member.key) == nil {
            if object.find(member.key) != nil { noteRepeated(member.key, event, path, isMerged: true) }
            object.set(member.key, to: member.value)
            merged.insert(member.key)
          }
        }
        continue
      }
      let key = try key(event, path, depth: depth)
      if object.find(key) != nil { noteRepeated(key, event, path, isMerged: merged.remove(key) != nil) }
      object.set(key, to: try node(try events.next(), path.child(key), depth: depth))
    }
    return .object(object)
  }

  private mutating func key(_ event: Event, _ path: FieldPath, depth: Int) throws(YAML.Failure) -> String {
    let key = try node(event, path, depth: depth)
    switch key {
    case .string(let text): return text
    case .bool, .integer, .double: return key.jsonString
    case .null, .array, .object: throw YAML.Failure(line: event.line, problem: "invalid map key")
    }
  }

  private mutating func noteRepeated(_ key: String, _ event: Event, _ path: FieldPath, isMerged: Bool) {
    guard repeatedKeys.count < Value.Limits.strictErrors else { return }
    repeatedKeys.append(
      YAML.RepeatedKey(line: event.line, key: key, path: path.child(key).description, isMerged: isMerged))
  }
}

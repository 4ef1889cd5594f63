import CYaml

/// The events of a text, from the libyaml that comes with Yams.
///
/// Yams' own composer refuses repeated keys and a second document, and follows aliases without a bound.
final class YAMLEvents {
  struct Event {
    enum Kind {
      case scalar(String, isPlain: Bool)
      case alias(String)
      case sequence, mapping
      /// The end of a sequence, a mapping, the document or the input.
      case end
    }

    var kind: Kind
    var line: Int
    var anchor: String?
    var tag: String?
  }

  private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
  /// The parser holds pointers into this buffer.
  private let input: UnsafeMutableBufferPointer<UInt8>

  init(_ bytes: [UInt8]) {
    // Allocate one extra byte, so that empty input still has a base address.
    input = .allocate(capacity: bytes.count + 1)
    _ = input.initialize(from: bytes + [0])
    yaml_parser_initialize(parser)
    yaml_parser_set_input_string(parser, input.baseAddress, bytes.count)
  }

  deinit {
    yaml_parser_delete(parser)
    parser.deallocate()
    input.deallocate()
  }

  func next() throws(YAMLFailure) -> Event {
    while true {
      var event = yaml_event_t()
      guard yaml_parser_parse(parser, &event) == 1 else { throw failure }
      defer { yaml_event_delete(&event) }
      let line = event.start_mark.line + 1
      switch event.type {
      case YAML_STREAM_START_EVENT, YAML_DOCUMENT_START_EVENT: continue
      case YAML_SCALAR_EVENT:
        let scalar = event.data.scalar
        let text = String(decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
        return Event(
          kind: .scalar(text, isPlain: scalar.style == YAML_PLAIN_SCALAR_STYLE), line: line,
          anchor: Self.text(scalar.anchor), tag: Self.text(scalar.tag))
      case YAML_ALIAS_EVENT: return Event(kind: .alias(Self.text(event.data.alias.anchor) ?? ""), line: line)
      case YAML_SEQUENCE_START_EVENT:
        return Event(kind: .sequence, line: line, anchor: Self.text(event.data.sequence_start.anchor))
      case YAML_MAPPING_START_EVENT:
        return Event(kind: .mapping, line: line, anchor: Self.text(event.data.mapping_start.anchor))
      default: return Event(kind: .end, line: line)
      }
    }
  }

  private static func text(_ pointer: UnsafeMutablePointer<UInt8>?) -> String? { pointer.map { String(cString: $0) } }

  private var failure: YAMLFailure {
    let problem: String = parser.pointee.problem.map { String(cString: $0) } ?? "invalid YAML"
    let mark: yaml_mark_t = parser.pointee.problem_mark
    guard parser.pointee.error == YAML_READER_ERROR else {
      return YAMLFailure(line: mark.line + 1, column: mark.column + 1, problem: problem)
    }
    // For an invalid character, libyaml reports only the byte offset, not the line.
    let lineEnds: Int = input.prefix(parser.pointee.problem_offset).count { $0 == UInt8(ascii: "\n") }
    return YAMLFailure(line: lineEnds + 1, problem: problem)
  }
}

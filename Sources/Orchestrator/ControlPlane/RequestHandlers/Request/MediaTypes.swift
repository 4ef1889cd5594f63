import HTTPServer
import KubeAPI
import KubeSchema

/// How an answer is to be written: chosen from the request's `Accept`.
///
/// Clients list what they take in order of preference: kubectl asks for a Table first and plain JSON
/// last, typed clients for protobuf first and JSON last. What can't be written is skipped: tables and custom kinds
/// have no protobuf form. `Accept` that leaves nothing is answered 406, as Kubernetes does.
struct AnswerFormat: Sendable, Equatable {
  enum Form: Sendable, Equatable {
    case object
    /// Rows of cells; the version of `meta.k8s.io` that was asked for.
    case table(version: String)
    /// Metadata alone.
    case partialMetadata
  }

  enum Encoding: Sendable, Equatable {
    case json
    case yaml
    case protobuf
  }

  var form = Form.object
  var encoding = Encoding.json

  static let accepted = ["application/json", "application/yaml", ProtobufObject.mediaType]

  /// - Parameters:
  ///   - allowsForms: false for what has one form only: Status, Scale, discovery.
  ///   - isCustom: whether the answer is of a custom kind.
  static func negotiate(
    _ fields: HTTPFields, allowsForms: Bool = true, isCustom: @autoclosure () -> Bool = false
  ) throws(StatusError) -> AnswerFormat {
    let accept = fields.elements(of: "Accept")
    if accept.isEmpty { return AnswerFormat() }
    for range in MediaRange.parse(accept) {
      let encoding: Encoding
      switch range.type {
      case "application/json", "application/*", "*/*": encoding = .json
      case "application/yaml": encoding = .yaml
      case ProtobufObject.mediaType: encoding = .protobuf
      default: continue
      }
      switch range.parameters["as"] {
      case nil where encoding == .protobuf && isCustom(), "Table" where encoding == .protobuf: continue
      case nil:
        return AnswerFormat(encoding: encoding)
      case "Table" where allowsForms && range.parameters["g"] == "meta.k8s.io":
        let version = range.parameters["v"] ?? "v1"
        if version == "v1" || version == "v1beta1" {
          return AnswerFormat(form: .table(version: version), encoding: encoding)
        }
      case "PartialObjectMetadata" where allowsForms && range.parameters["g"] == "meta.k8s.io",
        "PartialObjectMetadataList" where allowsForms && range.parameters["g"] == "meta.k8s.io":
        if range.parameters["v"] ?? "v1" == "v1" {
          return AnswerFormat(form: .partialMetadata, encoding: encoding)
        }
      default: continue
      }
    }
    throw .notAcceptable(accepted)
  }

  var contentType: String {
    switch encoding {
    case .json: "application/json"
    case .yaml: "application/yaml"
    case .protobuf: ProtobufObject.mediaType
    }
  }
}

/// One element of an `Accept` or `Content-Type` field.
package struct MediaRange: Sendable, Equatable {
  /// In lower case, without parameters.
  package var type: String
  package var parameters: [String: String] = [:]
  var quality = 1.0

  /// Letters in lower case, digits and marks, but no semicolon.
  private static func isPlain(_ byte: UInt8) -> Bool {
    byte > UInt8(ascii: " ") && byte < 0x7f && byte != UInt8(ascii: ";")
      && !(UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte)
  }

  /// A field's elements in order of preference: by quality, then as they came.
  package static func parse(_ elements: [String]) -> [MediaRange] {
    // Most requests name one type and no more, in the usual letters.
    if elements.count == 1, !elements[0].isEmpty, elements[0].utf8.allSatisfy(isPlain) {
      return [MediaRange(type: elements[0])]
    }
    return usual.first { $0.elements == elements }?.ranges ?? parseEach(elements)
  }

  /// What client-go and the controllers send with every request.
  private static let usual: [(elements: [String], ranges: [MediaRange])] = [
    [ProtobufObject.mediaType, "*/*"], [ProtobufObject.mediaType, "application/json"], ["application/json", "*/*"],
    ["application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"],
  ].map { ($0, parseEach($0)) }

  private static func parseEach(_ elements: [String]) -> [MediaRange] {
    var ranges: [MediaRange] = []
    for element in elements {
      let parts = element.utf8.split(separator: UInt8(ascii: ";")).map { Substring($0).trimmed }
      guard let type = parts.first, !type.isEmpty else { continue }
      var range = MediaRange(type: type.lowercased())
      for part in parts.dropFirst() {
        let halves = part.utf8.split(separator: UInt8(ascii: "="), maxSplits: 1)
        guard halves.count == 2 else { continue }
        let name = Substring(halves[0]).lowercased()
        let value = Substring(halves[1]).trimmed
        if name == "q" {
          range.quality = Double(value) ?? 1
        } else {
          range.parameters[name] = value
        }
      }
      if range.quality > 0 { ranges.append(range) }
    }
    return ranges.enumerated().sorted {
      ($1.element.quality, $0.offset) < ($0.element.quality, $1.offset)
    }.map(\.element)
  }
}

extension Substring {
  fileprivate var trimmed: String {
    var rest = self
    while rest.first == " " { rest.removeFirst() }
    while rest.last == " " { rest.removeLast() }
    return String(rest)
  }
}

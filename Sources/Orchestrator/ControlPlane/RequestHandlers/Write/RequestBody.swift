import HTTPServer
import KubeAPI
import KubeSchema

/// An object as a client sent it: read, checked for its kind, brought into its schema's form.
struct RequestBody: Sendable {
  var value: Value
  /// The paths of fields that the schema doesn't know; they were dropped.
  var unknown: [String]
  /// The paths of keys that came more than once; the last one counts.
  var duplicates: [String]

  static let mediaTypes = [
    "application/json", "application/yaml", ProtobufObject.mediaType,
  ]

  /// No Content-Type means JSON: old kubectls send none.
  private static func mediaType(of request: HTTPRequest) -> String {
    MediaRange.parse(request.fields.elements(of: "Content-Type")).first?.type ?? "application/json"
  }

  /// Reads a body as JSON, YAML or protobuf, by its Content-Type.
  static func parse(
    _ request: HTTPRequest, kind: GroupVersionKind
  ) throws(StatusError) -> Value.Parsed {
    switch mediaType(of: request) {
    case "application/json", "application/x-www-form-urlencoded":
      do throws(JSONError) { return try Value.parse(request.body) } catch {
        throw .unparsable(kind, error)
      }
    case ProtobufObject.mediaType:
      do throws(ProtobufError) {
        return Value.Parsed(value: try ProtobufObject.decode(request.body), duplicates: [])
      } catch {
        throw .badRequest(error.message)
      }
    case "application/yaml": return try Value.Parsed(yamlOf: request)
    default:
      throw .unsupportedMediaType(mediaTypes)
    }
  }

  /// Reads the options of a DELETE, or the body of a subresource. A body of another kind would read as an empty one, and
  /// delete a pod or scale to zero. Any version will do: clients send DeleteOptions in the version of the resource.
  static func value(of request: HTTPRequest, kind: GroupVersionKind) throws(StatusError) -> Value {
    let value = try parse(request, kind: kind).value
    let given = value["kind"].string ?? ""
    if given.isEmpty || given == kind.kind { return value }
    throw .badRequest("the request body must be of kind \(kind.kind), not \(quoted(String(given.prefix(100))))")
  }

  /// Reads an object of a resource and brings it into its schema's form.
  init(_ request: HTTPRequest, of resource: ResourceDefinition) throws(StatusError) {
    let parsed = try Self.parse(request, kind: resource.kind)
    let decoded = try resource.decode(parsed.value)
    value = decoded.value
    // Protobuf has no unknown fields to report: a newer client sends each struct that it knows, even an empty one.
    let isProtobuf: Bool = !decoded.unknownFields.isEmpty && Self.mediaType(of: request) == ProtobufObject.mediaType
    unknown = isProtobuf ? [] : decoded.unknownFields
    duplicates = parsed.duplicates
  }

  /// Brings the result of a patch into its schema's form.
  ///
  /// - Parameter old: what was patched.
  init(
    patched value: Value, by patch: Patch, of resource: ResourceDefinition, from old: Value = .null,
    subresource: String = ""
  ) throws(StatusError) {
    var (object, unknown) = (value, [String]())
    try PodStatusWrite.skippingSpec(of: &object, from: old, resource, subresource: subresource) {
      (object) throws(StatusError) in
      var decoded: Schema.Decoded
      do throws(StatusError) {
        decoded = try resource.decode(object) { patch.refusal(of: value, $0.message) }
      } catch  where patch.kind == .strategic {
        // In a strategic merge patch, Kubernetes takes `1.0` for an integer.
        decoded = try resource.decode(Self.withIntegers(object)) { patch.refusal(of: value, $0.patchMessage) }
      }
      (object, unknown) = (decoded.value, decoded.unknownFields)
    }
    self.value = object
    self.unknown = unknown
    duplicates = patch.duplicates
  }

  /// The value with each whole floating-point number as an integer.
  private static func withIntegers(_ value: Value) -> Value {
    switch value {
    case .double(let number): Int64(exactly: number).map(Value.integer) ?? value
    case .array(let elements): .array(elements.map(withIntegers))
    case .object: .object(Value.Object(value.members.map { ($0.key, withIntegers($0.value)) }))
    default: value
    }
  }

  /// Applies the client's wish about what strict validation found.
  ///
  /// - Parameter error: what to answer where it was to be strict.
  /// - Returns: the warnings to send along.
  func judge(
    _ validation: WriteOptions.FieldValidation,
    _ error: (_ unknown: [String], _ duplicates: [String]) -> StatusError
  ) throws(StatusError) -> [String] {
    if unknown.isEmpty && duplicates.isEmpty { return [] }
    switch validation {
    case .ignore: return []
    case .warn: return StatusError.strictProblems(unknown: unknown, duplicates: duplicates)
    case .strict: throw error(unknown, duplicates)
    }
  }
}

import HTTPServer
import KubeAPI
import KubeSchema

/// A patch as a client sent it.
package struct Patch: Sendable {
  let kind: PatchKind
  let value: Value
  let duplicates: [String]

  /// The patch types that PATCH accepts.
  package static let kinds = [PatchKind.json, .merge, .strategic, .apply]
  static let mediaTypes = kinds.map(\.rawValue)

  init(_ request: HTTPRequest) throws(StatusError) {
    let type = MediaRange.parse(request.fields.elements(of: "Content-Type")).first?.type ?? ""
    guard let kind = PatchKind(rawValue: type) else {
      throw .unsupportedMediaType(Self.mediaTypes)
    }
    self.kind = kind
    if kind == .apply {
      let parsed = try Value.Parsed(yamlOf: request)
      (value, duplicates) = (parsed.value, parsed.duplicates)
      return
    }
    do throws(JSONError) {
      let parsed = try Value.parse(request.body)
      value = parsed.value
      duplicates = parsed.duplicates
    } catch {
      throw .badRequest("error decoding patch: \(error.message)")
    }
  }

  /// The error for a patch whose result is not a valid object of its kind.
  func refusal(of result: Value, _ why: String) -> StatusError {
    .unusable(value, kind, result: result, why)
  }

  func apply(to object: Value, schema: Schema) throws(StatusError) -> Value {
    do throws(PatchError) {
      switch kind {
      case .json: return try JSONPatch.apply(value, to: object)
      case .merge: return try MergePatch.apply(value, to: object)
      case .strategic: return try StrategicMergePatch.apply(value, to: object, schema: schema)
      // Apply patches are merged by field ownership in `FieldManager.apply`, not here.
      case .apply: throw PatchError(fault: .malformed, message: "server-side apply cannot be handled as a plain patch")
      }
    } catch {
      throw error.status
    }
  }
}

import HTTPServer
import KubeAPI
import KubeKinds
import KubeSchema
import KubeYAML
import Primitives

/// Builds answers: one object, a list, a Status, in the form that the client asked for.
struct Answers: Sendable {
  let format: AnswerFormat
  let include: TablePrinter.IncludedObject
  /// Ages in tables are counted when a row is written: a watch lives long.
  let now: @Sendable () -> Timestamp

  init(
    _ request: HTTPRequest, now: @escaping @Sendable () -> Timestamp, allowsForms: Bool = true
  ) throws(StatusError) {
    format = try AnswerFormat.negotiate(request.fields, allowsForms: allowsForms, isCustom: Self.isCustom(request))
    self.now = now
    switch request.target.value(of: "includeObject") {
    case nil, "": include = .metadata
    case let text?:
      guard let parsed = TablePrinter.IncludedObject(rawValue: text) else {
        throw .badRequest("includeObject must be one of None, Metadata, Object")
      }
      include = parsed
    }
  }

  private static let builtInVersions = Set(Scheme.builtIn(at: .newest).groupVersions)

  private static func isCustom(_ request: HTTPRequest) -> Bool {
    let segments = request.target.segments
    return segments.count > 2 && segments[0] == "apis"
      && !builtInVersions.contains(GroupVersion(group: segments[1], version: segments[2]))
  }

  /// How a resource's objects are written as protobuf; nil where the answer is text.
  func protobufForm(of resource: ResourceDefinition) -> ProtobufForm? {
    guard format.encoding == .protobuf else { return nil }
    return format.form == .partialMetadata ? .partialMetadata : ProtobufForm(resource.kind)
  }

  /// One object as the store holds it.
  func object(
    _ object: StoredObject, of resource: ResourceDefinition, status: Int = 200
  ) -> HTTPResponse {
    if format == AnswerFormat(), object.isServed(by: resource) {
      var text: [UInt8] = []
      text.reserveCapacity(object.packed.count + 1)
      object.packed.append(to: &text)
      text.append(UInt8(ascii: "\n"))
      return bytes(text, status: status)
    }
    if let form = protobufForm(of: resource) {
      return bytes(form.body(object.message(in: form, servedBy: resource.storage)), status: status)
    }
    return value(object.value(servedBy: resource), printedBy: resource.printer, status: status)
  }

  /// An object that was just written. A conversion webhook may have to bring it into the request's version first.
  func object(
    _ object: StoredObject, of resource: ResourceDefinition, convertedBy converter: ObjectConverter, status: Int = 200
  ) async throws(StatusError) -> HTTPResponse {
    self.object(try await converter.served(object, as: resource), of: resource, status: status)
  }

  /// One object in its served form.
  func value(_ value: Value, printedBy printer: TablePrinter, status: Int = 200) -> HTTPResponse {
    encode(convert(value, printer, hasColumns: true), status: status)
  }

  /// Something that has one form only: Scale, Status.
  func plain(_ value: Value, status: Int = 200) -> HTTPResponse { encode(value, status: status) }

  /// The 201 Status for creating something that isn't stored, such as a binding or an eviction.
  func created() -> HTTPResponse {
    var status = Value.successStatus(name: "", group: "", kind: "", uid: "")
    status["details"] = .null
    status["code"] = 201
    return plain(status, status: 201)
  }

  /// A list of objects that the resource serves as they are, or in protobuf.
  func list(
    _ objects: [StoredObject], of resource: ResourceDefinition, metadata: Value, _ items: ListItems
  ) -> HTTPResponse {
    if let form = protobufForm(of: resource) {
      let messages = objects.map { $0.message(in: form, servedBy: resource.storage) }
      return bytes(form.list(messages, metadata: metadata), status: 200)
    }
    return bytes(listJSON(objects, of: resource, metadata: metadata, items), status: 200)
  }

  /// A list of objects in their served form.
  func list(
    _ values: [Value], of resource: ResourceDefinition, metadata: Value
  ) -> HTTPResponse {
    if let form = protobufForm(of: resource) {
      return bytes(form.list(values.map { form.message(json: $0.json) }, metadata: metadata), status: 200)
    }
    let items: ListItems = ListItems(of: resource)
    return list(items: values.map { item($0, printedBy: resource.printer, items) }, of: resource, metadata: metadata)
  }

  /// A list response from values that `item` has returned.
  func list(items: [Value], of resource: ResourceDefinition, metadata: Value) -> HTTPResponse {
    encode(listValue(items, of: resource, metadata: metadata), status: 200)
  }

  /// An object in its served form as a list has it: whole, as its metadata, or as a table's row.
  func item(_ value: Value, printedBy printer: TablePrinter, _ items: ListItems) -> Value {
    switch format.form {
    case .object: items.item(value)
    case .partialMetadata: value.partialMetadata
    case .table: printer.row(value, include: include, now: now())
    }
  }

  /// The items are the last member.
  private func listValue(_ items: [Value], of resource: ResourceDefinition, metadata: Value) -> Value {
    switch format.form {
    case .object:
      var metadata = metadata
      // Untyped clients read `continue` without checking that it exists.
      if resource.structure != nil { metadata.setDefault("continue", to: "") }
      return [
        "kind": Value(resource.listKind), "apiVersion": Value(resource.apiVersion),
        "metadata": metadata, "items": .array(items),
      ]
    case .partialMetadata:
      return [
        "kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1",
        "metadata": metadata, "items": .array(items),
      ]
    case .table(let version):
      var table = resource.printer.table([], listMetadata: metadata, include: include, now: now())
      table["apiVersion"] = Value("meta.k8s.io/\(version)")
      table["rows"] = .array(items)
      return table
    }
  }

  /// A list's JSON, made of the objects' own bytes.
  private func listJSON(
    _ objects: [StoredObject], of resource: ResourceDefinition, metadata: Value, _ items: ListItems
  ) -> [UInt8] {
    var bytes = listBeginning(of: resource, metadata: metadata)
    bytes.reserveCapacity(objects.reduce(bytes.count + 3) { $0 + $1.packed.count + 1 })
    for (index, object) in objects.enumerated() {
      if index > 0 { bytes.append(UInt8(ascii: ",")) }
      items.append(object, to: &bytes)
    }
    bytes.append(contentsOf: "]}\n".utf8)
    return bytes
  }

  /// A list's JSON up to its first item.
  func listBeginning(of resource: ResourceDefinition, metadata: Value) -> [UInt8] {
    Array(listValue([], of: resource, metadata: metadata).json.dropLast("]}".utf8.count))
  }

  /// Appends an object's JSON for a watch event.
  func appendEventObject(
    _ object: StoredObject, of resource: ResourceDefinition, hasColumns: Bool, to bytes: inout [UInt8]
  ) {
    if format.form == .object, object.isServed(by: resource) { return object.packed.append(to: &bytes) }
    bytes += convert(object.value(servedBy: resource), resource.printer, hasColumns: hasColumns).json
  }

  func convert(_ value: Value, _ printer: TablePrinter, hasColumns: Bool) -> Value {
    switch format.form {
    case .object: return value
    case .partialMetadata: return value.partialMetadata
    case .table(let version):
      var table = printer.table(
        [value], listMetadata: ["resourceVersion": value["metadata"]["resourceVersion"]],
        include: include, now: now(), hasColumns: hasColumns)
      table["apiVersion"] = Value("meta.k8s.io/\(version)")
      return table
    }
  }

  private func encode(_ value: Value, status: Int) -> HTTPResponse {
    switch format.encoding {
    case .json: bytes(value.jsonLine, status: status)
    // JSON is YAML, too.
    case .yaml: bytes(value.fitsYAMLWriter ? Array(YAML.text(of: value).utf8) : value.json, status: status)
    case .protobuf: .protobuf(value, status: status)
    }
  }

  private func bytes(_ bytes: [UInt8], status: Int) -> HTTPResponse {
    HTTPResponse(
      status: status, fields: ["Content-Type": format.contentType], body: .bytes(bytes))
  }
}

extension Value {
  /// kube-apiserver ends compact JSON with a newline, and some clients compare whole responses.
  fileprivate var jsonLine: [UInt8] { json + [UInt8(ascii: "\n")] }

  /// Whether writing this in YAML's block style takes at most 128 MiB. The writer holds some hundred bytes for each key
  /// and value, and indents each line of a text.
  var fitsYAMLWriter: Bool { yamlWriterBytes(depth: 0) <= 128 << 20 }

  private func yamlWriterBytes(depth: Int) -> Int {
    let node = 400 + 2 * depth
    switch self {
    case .string(let text): return node + text.utf8.count * (1 + depth)
    case .array(let elements): return elements.reduce(node) { $0 + $1.yamlWriterBytes(depth: depth + 1) }
    case .object(let object):
      return object.members.reduce(node) { bytes, member in
        bytes + Value.string(member.key).yamlWriterBytes(depth: depth) + member.value.yamlWriterBytes(depth: depth + 1)
      }
    default: return node
    }
  }
}

extension HTTPResponse {
  /// An error, as Kubernetes' clients read it.
  package init(_ error: StatusError) {
    self.init(
      status: error.code, fields: ["Content-Type": "application/json"],
      body: .bytes(error.value.jsonLine))
    if let seconds = error.details?.retryAfterSeconds, seconds > 0 {
      fields["Retry-After"] = String(seconds)
    }
    if error.code == 401 { fields["WWW-Authenticate"] = "Bearer realm=\"martlet\"" }
  }

  /// The same in protobuf, where the client prefers that.
  init(_ error: StatusError, for request: HTTPRequest) {
    self.init(error)
    guard (try? AnswerFormat.negotiate(request.fields, allowsForms: false))?.encoding == .protobuf else { return }
    let encoded = HTTPResponse.protobuf(error.value, status: error.code)
    fields["Content-Type"] = encoded.fields["Content-Type"]
    body = encoded.body
  }

  /// Adds warnings, as kubectl prints them. Source: RFC 7234, section 5.5, code 299.
  func warning(_ texts: [String]) -> HTTPResponse {
    var response = self
    for text in texts { response.fields.append("Warning", "299 - \(quoted(text))") }
    return response
  }

  /// Falls back to JSON for a kind without a protobuf form: clients decode a response by its Content-Type.
  fileprivate static func protobuf(_ value: Value, status: Int) -> HTTPResponse {
    guard let form = ProtobufForm(of: value) else { return .json(value, status: status) }
    return HTTPResponse(
      status: status, fields: ["Content-Type": ProtobufObject.mediaType],
      body: .bytes(form.body(form.message(json: value.json))))
  }

  package static func json(_ value: Value, status: Int = 200) -> HTTPResponse {
    HTTPResponse(
      status: status, fields: ["Content-Type": "application/json"], body: .bytes(value.jsonLine))
  }
}

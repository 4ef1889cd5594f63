import HTTPServer
import KubeAPI
import KubeClient

/// What every write takes from its query.
package struct WriteOptions: Sendable {
  enum FieldValidation: String, Sendable {
    case ignore = "Ignore"
    case warn = "Warn"
    case strict = "Strict"
  }

  /// The write goes through everything but the store.
  var isDryRun = false
  /// Whether the request would succeed, and change nothing, right after an identical one.
  var isIdempotent: Bool = false
  /// Empty for a write of the server's own that leaves managedFields as they are.
  package var fieldManager = ""
  /// Whether the client named its manager, instead of leaving it to its user agent.
  var namesManager = false
  /// Server-side apply takes what others own; nil where the client says nothing.
  var force: Bool?
  var fieldValidation = FieldValidation.warn
  /// Whether the client sent `fieldValidation`.
  private(set) var namesValidation: Bool = false
  /// Who writes, where others have a say in it: what that one may, and what webhooks make of it. Nil for the server
  /// itself.
  var author: UserInfo?
  /// Takes what webhooks want the author to know.
  var warnings: Warnings?
  /// Such as `PatchOptions`.
  private(set) var kind = ""

  /// Whether the write comes from a StorageVersionMigration, which takes success for proof of the stored form.
  var isMigration: Bool { fieldManager == MigrationView.manager }

  package init() {}

  /// The options of a client's write to an object.
  init(_ call: ResourceCall, kind: String) throws(StatusError) {
    try self.init(call.request, kind: kind)
    author = call.user
    warnings = call.warnings
  }

  init(_ request: HTTPRequest, kind: String) throws(StatusError) {
    self.kind = kind
    var errors: [FieldError] = []
    for value in request.target.values(of: "dryRun") where !value.isEmpty {
      if value == "All" {
        isDryRun = true
      } else {
        errors.append(.notSupported(FieldPath("dryRun"), [.string(value)], ["All"]))
      }
    }
    if let text = request.target.value(of: "fieldValidation"), !text.isEmpty {
      if let parsed = FieldValidation(rawValue: text) {
        fieldValidation = parsed
        namesValidation = true
      } else {
        errors.append(
          .notSupported(
            FieldPath("fieldValidation"), .string(text), ["", "Ignore", "Strict", "Warn"]))
      }
    }
    force = request.target.boolean("force")
    fieldManager = request.target.value(of: "fieldManager") ?? ""
    namesManager = !fieldManager.isEmpty
    if fieldManager.utf8.count > 128 {
      errors.append(.tooLong(FieldPath("fieldManager"), limit: 128))
    }
    if fieldManager.unicodeScalars.contains(where: { $0.value < 0x20 || $0.value == 0x7F }) {
      errors.append(
        .invalid(
          FieldPath("fieldManager"), .string(fieldManager),
          "should only contain printable characters"))
    }
    if !errors.isEmpty { throw .invalidOptions(errors, kind: kind) }
    if fieldManager.isEmpty {
      // As Kubernetes: the program's name, which comes first in the user agent.
      let agent = request.fields["User-Agent"] ?? ""
      let name = agent.utf8.split(separator: UInt8(ascii: "/"), maxSplits: 1).first.map(Substring.init) ?? "unknown"
      fieldManager = String(name.utf8.count <= 128 ? name : name.prefix(128))
    }
  }

  /// - Throws: 422 where a patch that isn't an apply is to be forced.
  func forbidForce() throws(StatusError) {
    guard force != nil else { return }
    throw .invalidOptions(
      [.forbidden(FieldPath("force"), "may not be specified for non-apply patch")],
      kind: "PatchOptions")
  }

  /// - Throws: 422 where an apply doesn't say who applies.
  func requireManager() throws(StatusError) {
    guard !namesManager else { return }
    throw .invalidOptions(
      [.required(FieldPath("fieldManager"), "is required for apply patch")], kind: "PatchOptions")
  }
}

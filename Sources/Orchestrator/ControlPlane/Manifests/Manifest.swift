import Crypto
import KubeAPI
import KubeYAML
import TextFiles

/// The identity of an object in a manifest file.
struct ManifestReference: Sendable, Hashable, CustomStringConvertible {
  var kind: GroupVersionKind
  /// `default` if the file specifies no namespace. That includes cluster-scoped kinds, because only the API server
  /// knows a kind's scope.
  var namespace: String
  var name: String

  /// Whether both references identify the same object, regardless of API version.
  func isSame(as other: ManifestReference, isNamespaced: Bool) -> Bool {
    name == other.name && kind.kind == other.kind.kind && kind.group == other.kind.group
      && (!isNamespaced || namespace == other.namespace)
  }

  /// Whether this is a Namespace or a CustomResourceDefinition, which other objects depend on.
  var isPrerequisite: Bool {
    (kind.group.isEmpty && kind.kind == "Namespace")
      || (kind.group == "apiextensions.k8s.io" && kind.kind == "CustomResourceDefinition")
  }

  var description: String { "\(kind.kind) \(quoted(name))" }
}

/// The objects of one file. A file is taken whole or not at all.
struct Manifest: Sendable {
  enum Limits {
    /// The maximum number of objects per file. Their names must fit into one ConfigMap.
    static let objects = 2_000
    /// Shorter Secret values aren't redacted: they occur inside ordinary words, so redacting them would reveal them.
    static let shortestSecret: Int = 4
  }

  /// A parse error. Its text starts with the file name and the line.
  struct Failure: Error, Equatable, CustomStringConvertible {
    let description: String
    init(_ description: String) { self.description = description }
  }

  struct Object: Sendable {
    var reference: ManifestReference
    var value: Value
    /// The line on which the object's YAML document begins.
    var line: Int

    /// Redacts a Secret's values from a message about it: API errors quote the values, and many users can read Events.
    func hidingSecrets(in message: String) -> String {
      guard reference.kind.group.isEmpty, reference.kind.kind == "Secret" else { return message }
      func texts(_ value: Value) -> [String] {
        if let text = value.string { return [text, String(quoted(text).dropFirst().dropLast())] }
        guard value.object != nil || value.array != nil else { return value.isNull ? [] : [value.jsonString] }
        return (value.members.map(\.value) + value.elements).flatMap(texts)
      }
      let secrets = (texts(value["data"]) + texts(value["stringData"])).filter { $0.count >= Limits.shortestSecret }
      return secrets.sorted { $0.count > $1.count }.reduce(message) { $0.replacing($1, with: "(hidden)") }
    }
  }

  /// What the API server sets, and `kubectl get -o yaml` prints.
  private static let serverFields = [
    "uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "selfLink",
  ]

  private(set) var objects: [Object] = []
  /// A checksum of the parsed objects, so comments and line endings don't affect it.
  private(set) var checksum = ""

  /// The manifest that represents a deleted file.
  static let empty: Manifest = Manifest()

  private init() { checksum = Self.hash(Value.array([]).json) }

  init(name: String, file: [UInt8]) throws(Failure) {
    do throws(YAML.FileFailure) {
      var lines: [ManifestReference: Int] = [:]
      for document in try YAML.documents(in: file) { try add(document.value, line: document.line, &lines) }
    } catch {
      throw Failure("\(name):\(error.line): \(error.problem)")
    }
    if objects.isEmpty, (try? TextFile.decode(file))?.allSatisfy(\.isWhitespace) == true {
      throw Failure(
        """
        \(name): the file is empty, possibly after a failed write, so nothing is pruned. To delete its objects, \
        delete the file or leave a comment in it
        """)
    }
    checksum = Self.hash(Value.array(objects.map(\.value)).json)
  }

  static func hash(_ bytes: [UInt8]) -> String {
    SHA256.hash(data: bytes).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }

  private mutating func add(_ given: Value, line: Int, _ lines: inout [ManifestReference: Int]) throws(YAML.FileFailure)
  {
    func failure(_ problem: String) -> YAML.FileFailure { YAML.FileFailure(line: line, problem: problem) }
    guard given.object != nil else { throw failure("not a Kubernetes object") }
    guard let kind = GroupVersionKind(of: given), !kind.kind.isEmpty, !kind.version.isEmpty else {
      throw failure("an object needs apiVersion and kind")
    }
    if kind.kind == "List" || (kind.kind.hasSuffix("List") && given.has("items")) {
      guard given.has("items") else { throw failure("a List needs items") }
      guard given["items"].isNull || given["items"].array != nil else { throw failure("items must be a list") }
      for var item in given["items"].elements {
        // The items of a PodList need not say that they are pods.
        if kind.kind != "List", item.object != nil {
          item.setDefault("apiVersion", to: Value(kind.apiVersion))
          item.setDefault("kind", to: Value(String(kind.kind.dropLast("List".count))))
        }
        try add(item, line: line, &lines)
      }
      return
    }
    guard let name = given["metadata"]["name"].string, !name.isEmpty else {
      throw failure("the \(kind.kind) needs a string in metadata.name")
    }
    let (namespace, labels) = (given["metadata"]["namespace"], given["metadata"]["labels"])
    guard namespace.isNull || namespace.string != nil else { throw failure("metadata.namespace must be a string") }
    guard labels.isNull || labels.object != nil else { throw failure("metadata.labels must be a mapping") }
    let reference = ManifestReference(
      kind: kind, namespace: namespace.string.flatMap { $0.isEmpty ? nil : $0 } ?? "default", name: name)
    if let first = lines.updateValue(line, forKey: reference) {
      throw failure("\(reference) is already defined on line \(first)")
    }
    guard objects.count < Limits.objects else { throw failure("a file may have at most \(Limits.objects) objects") }
    var value = given
    for field in Self.serverFields { value["metadata"].remove(field) }
    objects.append(Object(reference: reference, value: value, line: line))
  }
}

import KubeAPI

/// The cluster's record of a manifest file: which content is in effect, and which objects it has. It is stored as a
/// ConfigMap in kube-system.
///
/// Machines may have different files with the same name. The file that was written last wins, and the others stand by:
///
///     machine a writes web.yaml at 10:00 ── the record says: a's content, 10:00
///     machine b writes web.yaml at 10:05 ── the record says: b's content, 10:05 ── a stands by, and says so
///
/// Every change of the recorded content increases `written`, so an unchanged file can win at most once, and the
/// machines converge. Only the deletion of a file resets `written`, so that a file which another machine still has
/// takes over.
struct ManifestRecord: Sendable, Equatable {
  static let namespace = "kube-system"
  /// The label on records and on the objects that files apply. Its value is the record's name.
  static let label = "martlet.io/manifest"

  /// The file's path below the folder.
  var file: String
  var checksum = ""
  /// See `ManifestFolder.Version.written`.
  var written: Int64 = 0
  /// The objects in the file, recorded before they are created.
  var objects: [ManifestReference] = []
  /// The objects that were removed from the file and aren't pruned yet.
  var leftovers: [ManifestReference] = []

  init(file: String) { self.file = file }

  init(_ configMap: Value) {
    let data = configMap["data"]
    file = data["file"].string ?? ""
    checksum = data["checksum"].string ?? ""
    written = data["written"].string.flatMap { Int64($0) } ?? 0
    objects = Self.references(in: data["objects"])
    leftovers = Self.references(in: data["leftovers"])
  }

  static func references(in text: Value) -> [ManifestReference] {
    guard let list = try? Value(json: text.string ?? "") else { return [] }
    return list.elements.compactMap { (entry: Value) -> ManifestReference? in
      guard let kind = GroupVersionKind(of: entry) else { return nil }
      return ManifestReference(kind: kind, namespace: entry["namespace"].string ?? "", name: entry["name"].string ?? "")
    }
  }

  static func text(of references: [ManifestReference]) -> Value {
    let list = references.map { (object: ManifestReference) -> Value in
      [
        "apiVersion": Value(object.kind.apiVersion), "kind": Value(object.kind.kind),
        "namespace": Value(object.namespace), "name": Value(object.name),
      ]
    }
    return Value(Value.array(list).jsonString)
  }

  /// `manifest-apps-web-yaml-3fa2c81b09`: short enough for a label's value.
  static func name(ofFile file: String) -> String {
    let plain = file.lowercased().split { !$0.isASCII || !($0.isLetter || $0.isNumber) }.joined(separator: "-")
    return "manifest-\(plain.suffix(40))-\(Manifest.hash(Array(file.utf8)).prefix(10))"
  }

  var configMap: Value {
    let name = Value(Self.name(ofFile: file))
    let metadata: Value = ["name": name, "namespace": Value(Self.namespace), "labels": [Self.label: name]]
    let data: Value = [
      "file": Value(file), "checksum": Value(checksum), "written": Value(String(written)),
      "objects": Self.text(of: objects), "leftovers": Self.text(of: leftovers),
    ]
    return ["apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data]
  }

  /// The record updated so that this machine's file is in effect.
  ///
  /// - Parameter isEdited: whether this process saw the file change. The file then wins regardless of timestamps.
  /// - Returns: nil if another machine's file takes precedence.
  func adopting(_ manifest: Manifest, written: Int64, isEdited: Bool) -> ManifestRecord? {
    var record = self
    if checksum != manifest.checksum {
      guard written > self.written || isEdited else { return nil }
      record.checksum = manifest.checksum
      record.written = max(written, self.written + 1)
    }
    record.objects = manifest.objects.map(\.reference)
    let current = Set(record.objects)
    record.leftovers = (leftovers + objects).filter { !current.contains($0) }
    return record
  }
}

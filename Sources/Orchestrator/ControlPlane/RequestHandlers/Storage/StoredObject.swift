import EtcdWire
import KubeAPI
import KubeSchema
import Primitives
import Synchronization

/// One object as the store holds it, and as readers get it.
///
/// The stored JSON has no resourceVersion: that *is* the record's mod revision. Readers get the same
/// bytes with `"resourceVersion":"N",` spliced in behind the brace that opens `metadata`. This is done
/// once per object and shared by all readers and watchers. Parsed it would take several times the memory, so
/// whoever needs the value has it made anew, unless the object is one of those written or looked at last
/// (`RecentValues`).
///
/// What selectors and indexes look at is taken out when the object enters the cache, so that matching
/// a watch parses nothing.
public final class StoredObject: Sendable {
  /// The store's key, `/registry/pods/default/web`.
  package let key: String
  /// Empty for what has no namespace.
  package let namespace: String
  package let name: String
  package let uid: String
  package let revision: Revision
  /// `metadata.labels`, or null.
  package let labels: Value
  /// What field selectors may ask for besides name and namespace.
  package let fields: FieldValues
  /// The object as clients read it, resourceVersion included.
  let packed: PackedJSON
  /// What `json` says, while `RecentValues` keeps it.
  private let parsed = Mutex<Value?>(.none)
  /// The object as protobuf, in the forms that clients asked for, while `RecentMessages` keeps them.
  let messages = Mutex<[RecentMessages.Message]>([])
  /// What `NodeReadFilter` has made of the object, once a node has asked.
  let nodeExcerpt: Mutex<StoredObject?> = Mutex(nil)
  /// Of a custom resource that was pruned, defaulted or converted for a client: the object as the store has it.
  let source: StoredObject?
  /// Of a custom resource, once it has been read.
  let knownStanding: Mutex<Standing?> = Mutex(nil)

  /// Takes in a record.
  ///
  /// - Parameter fields: which fields of the object selectors may ask for.
  /// - Returns: nil where the record is not a JSON object with metadata: a damaged or foreign record.
  convenience init?(
    key: String, record: StoreRecordView, fields: (Value) -> FieldValues
  ) {
    guard let value = try? Value(json: record.value) else { return nil }
    self.init(key: key, record: record, value: value, fields: fields)
  }

  /// Takes in a record whose value is known.
  ///
  /// - Parameter packer: nil for an object that isn't going to be cached.
  /// - Returns: nil where it has no metadata.
  init?(
    key: String, record: StoreRecordView, value: Value, packer: ObjectPacker? = nil, fields: (Value) -> FieldValues
  ) {
    guard let offset = Self.metadataContentOffset(record.value) else { return nil }
    let metadata = value["metadata"]
    guard let name = metadata["name"].string else { return nil }
    self.key = key
    self.name = name
    namespace = metadata["namespace"].string ?? ""
    uid = metadata["uid"].string ?? ""
    revision = record.revision
    source = nil
    self.fields = fields(value)
    let json = Self.splice(record.value, at: offset, revision: record.revision)
    (packed, labels) =
      packer?.pack(json, labels: metadata["labels"], at: key) ?? (PackedJSON(plain: json), metadata["labels"])
  }

  /// A copy of an object at another revision: what a deletion's event carries.
  ///
  /// - Parameters:
  ///   - json: the copy's text, where it differs in more than the resourceVersion.
  ///   - packs: false for a copy that is only sent.
  init(_ other: StoredObject, revision: Revision, json: [UInt8]? = nil, packs: Bool = true) {
    key = other.key
    name = other.name
    namespace = other.namespace
    uid = other.uid
    self.revision = revision
    source = other.source
    labels = other.labels
    fields = other.fields
    let json: [UInt8] =
      json ?? Self.respliced(other.json, from: other.revision, to: revision) ?? Self.json(of: other.value, at: revision)
    packed = packs && other.packed.isPacked ? PackedJSON(json, like: other.packed) : PackedJSON(plain: json)
  }

  /// A copy of an object with other fields for selectors.
  init(_ other: StoredObject, fields: FieldValues) {
    key = other.key
    name = other.name
    namespace = other.namespace
    uid = other.uid
    revision = other.revision
    labels = other.labels
    self.fields = fields
    source = other.source
    packed = other.packed
  }

  /// An object in another version.
  ///
  /// - Parameters:
  ///   - fields: the selectable fields of `value`; nil where no selector will look at it.
  ///   - isServed: `value` is a custom resource as its client gets it.
  init(_ other: StoredObject, as value: Value, fields: FieldValues? = nil, isServed: Bool = false) {
    source = isServed ? other.original : nil
    key = other.key
    name = other.name
    namespace = other.namespace
    uid = other.uid
    revision = other.revision
    labels = value["metadata"]["labels"]
    self.fields = fields ?? other.fields
    packed = PackedJSON(plain: value.json)
  }

  /// The object of the DELETED event.
  ///
  /// Kubernetes stores a pod's last deletionTimestamp before it removes the pod, and watchers use the field to tell a
  /// deletion from a pod that has left their selector. Setting it here saves that write.
  ///
  /// - Parameter last: the object that the deletion's response had, if this server sent it.
  func removed(at revision: Revision, as last: StoredObject? = nil, now: () -> Timestamp) -> StoredObject {
    guard last == nil, key.hasPrefix("/registry/pods/") else {
      return StoredObject(self, revision: revision, json: last?.json)
    }
    var pod = value
    pod.scheduleDeletion(graceSeconds: 0, now: now())
    return StoredObject(self, revision: revision, json: Self.json(of: pod, at: revision))
  }

  private static func json(of value: Value, at revision: Revision) -> [UInt8] {
    var value: Value = value
    value["metadata"]["resourceVersion"] = Value(String(revision.rawValue))
    return value.json
  }

  /// Whether the object has exactly this record's revision and bytes.
  func isMade(of record: StoreRecordView) -> Bool {
    guard revision == record.revision, let offset = Self.metadataContentOffset(record.value) else { return false }
    return Self.splice(record.value, at: offset, revision: revision).withUnsafeBytes { spliced in
      json.withUnsafeBytes { $0.hasSameBytes(as: spliced) }
    }
  }

  /// O(n) where it is packed.
  package var json: [UInt8] { packed.text }

  /// The node of a pod or ResourceSlice; nil for none.
  package var nodeName: String? { fields["spec.nodeName"] }

  /// The object as clients read it. O(n): parsed at each call, unless it is kept.
  package var value: Value { keptValue ?? (try? Value(json: json)) ?? .null }

  /// The value while it is kept.
  var keptValue: Value? { parsed.withLock { $0 } }

  /// Keeps what `json` says.
  func keep(parsed value: Value) { parsed.withLock { $0 = value } }

  /// Keeps the value that the object was made of.
  ///
  /// - Parameter stored: as in the record, without resourceVersion.
  func keepValue(_ stored: Value) {
    guard let metadata = stored["metadata"].object else { return }
    var value = stored
    value["metadata"] = .object(
      revision == .zero ? metadata : metadata.preceded(by: "resourceVersion", Value(String(revision.rawValue))))
    keep(parsed: value)
  }

  func forgetValue() { parsed.withLock { $0 = .none } }

  /// Puts the resourceVersion in. What a dry run made has none: it could not be created from that answer.
  static func splice(_ json: [UInt8], at offset: Int, revision: Revision) -> [UInt8] {
    if revision == .zero { return json }
    let isEmpty = json[offset...].first { $0 != 0x20 } == UInt8(ascii: "}")
    let number: String = String(revision.rawValue)
    var bytes: [UInt8] = []
    bytes.reserveCapacity(json.count + versionKey.utf8.count + number.utf8.count + 2)
    bytes.append(contentsOf: json[..<offset])
    bytes.append(contentsOf: versionKey.utf8)
    bytes.append(contentsOf: number.utf8)
    bytes.append(UInt8(ascii: "\""))
    if !isEmpty { bytes.append(UInt8(ascii: ",")) }
    bytes.append(contentsOf: json[offset...])
    return bytes
  }

  /// Puts another resourceVersion in the place of the one that `splice` has put in; nil where there is none.
  private static func respliced(_ json: [UInt8], from old: Revision, to new: Revision) -> [UInt8]? {
    let known = versionText(old).utf8
    guard let offset = metadataContentOffset(json), json[offset...].starts(with: known) else { return nil }
    let text = versionText(new).utf8
    var bytes: [UInt8] = []
    bytes.reserveCapacity(json.count + text.count)
    bytes.append(contentsOf: json[..<offset])
    bytes.append(contentsOf: text)
    bytes.append(contentsOf: json[(offset + known.count)...])
    return bytes
  }

  private static let versionKey: String = #""resourceVersion":""#

  private static func versionText(_ revision: Revision) -> String { "\(versionKey)\(revision.rawValue)\"" }

  /// The offset behind the brace that opens the top-level member `metadata`.
  ///
  /// O(offset): our own records begin with apiVersion, kind and metadata. The bytes are known to be
  /// JSON; nil where there is no such member or it isn't an object.
  static func metadataContentOffset(_ json: [UInt8]) -> Int? {
    var depth = 0
    var index = 0
    var isKey = false
    let name = "metadata".utf8
    while index < json.count {
      switch json[index] {
      case UInt8(ascii: "{"), UInt8(ascii: "["):
        depth += 1
        isKey = depth == 1
      case UInt8(ascii: "}"), UInt8(ascii: "]"): depth -= 1
      case UInt8(ascii: ","): isKey = depth == 1
      case UInt8(ascii: ":"): isKey = false
      case UInt8(ascii: "\""):
        let start = index + 1
        index = start
        while index < json.count, json[index] != UInt8(ascii: "\"") {
          index += json[index] == UInt8(ascii: "\\") ? 2 : 1
        }
        guard isKey, index <= json.count, json[start..<index].elementsEqual(name) else { break }
        index += 1
        while index < json.count, json[index] != UInt8(ascii: "{") {
          guard [0x20, 0x0A, 0x0D, 0x09, UInt8(ascii: ":")].contains(json[index]) else {
            return nil
          }
          index += 1
        }
        return index < json.count ? index + 1 : nil
      default: break
      }
      index += 1
    }
    return nil
  }
}

/// A record's value and revision, from wherever they come.
struct StoreRecordView {
  var value: [UInt8]
  var revision: Revision
}

import Foundation
import TestKit
import Testing

/// `object["sepc"]["replicas"]` compiles, and reads null. So every pair of nested keys in the orchestrator's source
/// must exist in the published schema. In the controllers, scheduler and kubelet, single keys must be fields too.
///
/// `FieldCheck` reads all other forms: dictionary literals, arguments, arrays, paths and JSON in strings. It finds any
/// unknown word in a subscript, in a dictionary's key, in a helper's argument or in a path that starts at an object's
/// top. Elsewhere it finds a word in camel case, or one that is a typo away from a field. It can't know an object's
/// type, so a real field of the wrong type passes unless the source names its parent beside it.
@Suite struct FieldNameTests {
  /// Fields of types that the schema table doesn't have.
  static let others: Set<String> = [
    // CustomResourceDefinition, and the schemas in it
    "spec.names", "spec.versions", "spec.group", "spec.scope", "spec.conversion", "names.kind", "names.plural",
    "status.acceptedNames", "status.storedVersions", "schema.openAPIV3Schema", "subresources.scale",
    "subresources.status", "properties.metadata", "webhook.clientConfig", "webhook.conversionReviewVersions",
    "spec.preserveUnknownFields", "conversion.webhook", "conversion.strategy", "names.shortNames",
    // The verdict
    "nodes.silent", "nodes.total",
    // APIService, ServiceCIDR, IPAddress
    "spec.service", "spec.version", "spec.cidrs", "spec.parentRef",
    // AdmissionReview, ConversionReview
    "requestResource.group", "requestResource.resource", "result.status", "result.message",
    // containerd's verbose status
    "runtimeSpec.process",
    // nft's JSON
    "elem.val",
    // A kubeconfig
    "context.user",
    // ExecCredential
    "spec.cluster",
    // OpenAPI documents
    "components.schemas", "responses.201",
    // Claims of service account tokens
    "serviceaccount.name", "serviceaccount.uid", "node.name", "node.uid",
    // The kubelet's statistics
    "memory.availableBytes", "memory.workingSetBytes", "cpu.time", "cpu.window", "cpu.usageNanoCores", "podRef.uid",
    "podRef.namespace",
    // OCI images and runtimes
    "unified.cpu.weight", "process.cwd",
    "process.env", "linux.devices", "linux.resources", "resources.devices",
    "rootfs.diff_ids", "platform.os", "platform.architecture", "user.additionalGids", "memory.limit", "cpu.shares",
    "cpu.quota", "cpu.period", "config.Volumes", "config.digest", "process.user",
    // User namespaces, CNI, and containerd's verbose statuses
    "Config.Name", "cni.confDir", "cni.useInternalLoopback", "imageSpec.config", "ip4.ip", "ip6.ip",
    "linux.gidMappings", "linux.namespaces", "linux.uidMappings", "memory.swap", "root.path",
  ]

  /// The schema's parent-child field pairs (such as `spec.replicas`), its fields with user-defined keys, and all its
  /// field names.
  static func published() throws -> (nested: Set<String>, maps: Set<String>, names: Set<String>) {
    let path = Peers.repository + "/Sources/Orchestrator/API/KubeSchema/Schema/SchemaTable.swift"
    var types: [Substring: [(name: Substring, type: Substring)]] = [:]
    var current: Substring = ""
    for line in try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n") {
      if line.hasPrefix(":") {
        current = line.dropFirst().prefix { $0 != ";" }
        types[current] = []
      } else if !current.isEmpty, let equals = line.firstIndex(of: "=") {
        types[current]?.append((line[..<equals], line[line.index(after: equals)...].prefix { $0 != ";" }))
      }
    }
    var nested: Set<String> = []
    var maps: Set<String> = []
    for (name, type) in types.values.joined() {
      if type.contains("{") || type == "*" { maps.insert(String(name)) }
      guard let reference = type.firstIndex(of: "@") else { continue }
      let fields = types[type[type.index(after: reference)...].prefix { $0 != "!" }] ?? []
      if fields.isEmpty { maps.insert(String(name)) }
      for field in fields { nested.insert("\(name).\(field.name)") }
    }
    return (nested, maps, Set(types.values.joined().map { String($0.name) }))
  }

  @Test func everyFieldIsThere() throws {
    let (nested, maps, _) = try Self.published()
    #expect(nested.contains("spec.replicas") && maps.contains("labels"))
    var checked = 0
    for target in LayeringTests.targets where target.folder == "Orchestrator" {
      for (name, text) in try target.files() {
        for literal in StringLiteral.all(in: text) where literal.place == .index {
          guard let outer = literal.parent, !maps.contains(outer) else { continue }
          let field = "\(outer).\(literal.text)"
          // A key with an interpolation is known only at run time.
          guard !field.contains("*") else { continue }
          checked += 1
          #expect(nested.contains(field) || Self.others.contains(field), "\(name):\(literal.line) reads \(field)")
        }
      }
    }
    #expect(checked > 500)
  }

  /// Resource names, HTTP headers, and keys of metrics, seccomp profiles, terminal sizes and `cluster-info`.
  static let otherKeys: Set<String> = [
    "cpu", "memory", "storage", "Authorization", "Upgrade", "usage", "window", "timestamp", "defaultAction", "Width",
    "Height", "kubeconfig",
    // A field of APIService, and the type by which a Deployment's condition is looked up.
    "versionPriority", "Progressing",
    // A field of CustomResourceDefinition.
    "storedVersions",
    // Annotations of the event `Evicted`.
    "offending_containers", "offending_containers_usage", "offending_pod", "offending_pod_usage",
  ]
  /// Files exempt from the single-key check, because they write the kubelet's own JSON documents.
  static let otherFiles = ["StatsDetail", "StatsSummary", "Agent+Configuration"].map { "NodeAgent/\($0).swift" }

  static func unknownKeys(in text: String, _ names: Set<String>) -> [String] {
    text.matches(of: /[\w\])?]((?:\["\w+"\])+)/).flatMap { $0.1.matches(of: /\w+/) }.map { String($0.output) }
      .filter { !names.contains($0) && !otherKeys.contains($0) }
  }

  @Test(arguments: ["Controllers", "Scheduler", "NodeAgent"]) func everyKeyIsAField(target: String) throws {
    let names = try Self.published().names
    for (name, text) in try #require(Manifest.ours.targets[target]).files() where !Self.otherFiles.contains(name) {
      #expect(Self.unknownKeys(in: text, names) == [], "\(name)")
    }
  }

  @Test func aPlantedTypoIsFound() throws {
    let line = #"pod.condition("Ready")?["lastTransitonTime"] ?? old["lastTransitionTime"]"#
    #expect(try Self.unknownKeys(in: line, Self.published().names) == ["lastTransitonTime"])
  }

  /// Reads every target that can have Kubernetes objects, without the generated messages of CRI.
  @Test func everyLiteralThatLooksLikeAFieldIsOne() throws {
    let check = try FieldCheck()
    var files = 0
    for target in Manifest.ours.targets.values where target.folder != nil {
      guard target.folder == "Orchestrator" || target.dependencies.contains("KubeAPI") else { continue }
      for (name, text) in try target.files() where !name.hasSuffix(".pb.swift") {
        files += 1
        for (key, line) in check.unknown(in: text, of: target.name) {
          Issue.record("\(name):\(line): '\(key)' is no field. If it is no typo, add it to Tests/other-keys.txt")
        }
      }
    }
    #expect(files > 500)
  }

  /// A line of source with `@` for a field, that field, and a typo of it.
  private static let forms: [(source: String, field: String, typo: String)] = [
    (#"pod["@"]"#, "spec", "sepc"),
    (#"pod["@"]"#, "spec", "Spec"),
    (#"pods.map(\.["@"])"#, "spec", "sepc"),
    (#"pod[isOld ? "status" : "@"]"#, "spec", "sepc"),
    (#"log.info("on \(pod["@"])")"#, "spec", "sepc"),
    (#"let pod: Value = ["kind": "Pod", "@": spec]"#, "spec", "sepc"),
    (#"let set: Value = ["spec": ["@": 1]]"#, "replicas", "phase"),
    (#"set["spec"] = ["@": 1]"#, "replicas", "phase"),
    (#"pod.has("@")"#, "spec", "sepc"),
    (#"spec.setDefault("@", to: "TCP")"#, "protocol", "transport"),
    (#"path.child("spec", "@")"#, "type", "tpye"),
    (#"require(["@"], of: condition, path)"#, "type", "tpye"),
    (#"pod.find(path: ["spec", "@"])"#, "volumes", "volums"),
    (#"for key in ["ports", "@"] {}"#, "selector", "selcetor"),
    (#"anyFunction(of: "@")"#, "runAsUser", "runWithAccount"),
    (#"switch key { case "@": break }"#, "containers", "contaners"),
    (#"key == "@""#, "hostIP", "hostIp"),
    (#"FieldPath("spec.@")"#, "timeZone", "zone2"),
    (#"FieldPath("spec.@")"#, "timeZone", "phase"),
    (#"let field = "@.name""#, "metadata", "metdata"),
    (#"let field = "spec.containers[\(index)].@""#, "image", "img"),
    (#"let selector = "spec.@=\(node)""#, "nodeName", "nodename"),
    (#"let pointer = "/spec/@""#, "replicas", "replica"),
    (#"owned["f:@"]"#, "spec", "sepc"),
    (#"let required = "secretName @""#, "shareName", "sharName"),
    (##"let json = #"{"@":{"name":"\#(name)"}}"#"##, "user", "usr"),
  ]

  @Test func aPlantedTypoIsFoundInEachForm() throws {
    let check = try FieldCheck()
    for (source, field, typo) in Self.forms {
      #expect(check.unknown(in: source.replacing("@", with: field), of: "").isEmpty, "\(source)")
      #expect(check.unknown(in: source.replacing("@", with: typo), of: "").count == 1, "\(source)")
    }
  }
}

/// Finds the string literals that look like fields of Kubernetes objects, but aren't.
private struct FieldCheck {
  /// Functions whose unlabelled arguments are fields, or paths of fields.
  static let helpers: Set<String> = [
    "has", "find", "set", "setDefault", "remove", "FieldPath", "child", "SelectableField", "fields", "picking",
    "require",
    "differs", "sum", "gain", "required", "isLeftOver", "immutable", "atLeastOne", "bound", "validate",
  ]
  /// A shorter word is one letter away from too many English words.
  static let shortestNearMiss = 5

  let nested: Set<String>
  let maps: Set<String>
  let names: Set<String>
  /// Each field, and each field without one of its letters. Two words that share an entry differ by a typo.
  private let variants: Set<String>
  /// By target, the words and pairs of `Tests/other-keys.txt`.
  private var others: [String: Set<String>] = [:]

  init() throws {
    (nested, maps, names) = try FieldNameTests.published()
    variants = Set(names.flatMap(Self.variants))
    var target = ""
    for line in try String(contentsOfFile: Peers.repository + "/Tests/other-keys.txt", encoding: .utf8)
      .split(separator: "\n") where !line.hasPrefix("#")
    {
      let words: [String] = line.split(separator: " ").map(String.init)
      if line.hasPrefix(" ") { others[target, default: []].formUnion(words) } else { target = String(line) }
    }
  }

  private static func variants(of word: String) -> [String] {
    let letters: [UInt8] = Array(word.lowercased().utf8)
    return (0...letters.count).map { String(decoding: letters[..<$0] + letters.dropFirst($0 + 1), as: UTF8.self) }
  }

  /// Each unknown word, or `parent.child` for a field that its parent doesn't have, with its line.
  func unknown(in source: String, of target: String) -> [(key: String, line: Int)] {
    let allowed: Set<String> = others[target] ?? []
    return StringLiteral.all(in: source).flatMap { (literal: StringLiteral) -> [(key: String, line: Int)] in
      unknown(in: literal).filter { !allowed.contains($0) }.map { ($0, literal.line) }
    }
  }

  private func unknown(in literal: StringLiteral) -> [String] {
    if let parent = literal.parent, maps.contains(parent) { return [] }
    if names.contains(literal.text) { return literal.parent.map { misplaced(in: [$0, literal.text]) } ?? [] }
    let (words, separators): ([String], String) = Self.split(literal.text)
    let strangers: [String] = words.filter { !names.contains($0) }
    let isKey: Bool =
      switch literal.place {
      case .index, .dictionaryKey: true
      case .argument(let function): Self.helpers.contains(function)
      case .other: false
      }
    if separators.isEmpty {
      // Outside the known places, a word may be anything. It counts only if it is spelt like a field.
      return strangers.filter { isKey ? mayBeField($0) : Self.isCamelCase($0) || isNearMiss($0) }
    }
    if literal.text.hasPrefix("f:") { return strangers.filter { $0 != "f" } }
    if literal.text.hasPrefix("\"") || separators.contains("{\"") {
      // JSON in a string has its keys before `":`.
      return literal.text.components(separatedBy: "\":").dropLast().compactMap { Self.split($0).words.last }
        .filter { !names.contains($0) }
    }
    if separators.allSatisfy({ $0 == " " }) {
      // A list of fields differs from a sentence in that all its other words are fields.
      return strangers.count == 1 && words.count > 1 ? strangers.filter { Self.isCamelCase($0) && isNearMiss($0) } : []
    }
    return unknown(inPath: literal.text, isKey: isKey)
  }

  /// Checks `spec.containers[*].name`, `/spec/replicas` and `spec.nodeName=*`, up to the first user-defined key.
  private func unknown(inPath text: String, isKey: Bool) -> [String] {
    let (all, separators): ([String], String) = Self.split(String(text.prefix { $0 != "=" && $0 != "!" }))
    let alphabet: String = text.hasPrefix("/") ? "/*" : ".[]*"
    guard separators.allSatisfy(alphabet.contains), let first = all.first else { return [] }
    let words = Array(all[...(all.firstIndex(where: maps.contains) ?? all.count - 1)])
    let strangers: [String] = words.filter { !names.contains($0) }
    let isRooted: Bool = ["spec", "status", "metadata"].contains(first)
    if strangers.isEmpty { return isRooted && !separators.contains("*") ? misplaced(in: words) : [] }
    // The whole path is reported, so that a word that is allowed for another document doesn't excuse it.
    if isRooted { return [words.joined(separator: ".")] }
    // Host names, file names and sysctls have dots too, but hardly consist of fields and one near miss.
    guard strangers.count == 1, words.count > 1 else { return [] }
    return strangers.filter { isKey || Self.isCamelCase($0) || isNearMiss($0) }
  }

  private func misplaced(in path: [String]) -> [String] {
    zip(path, path.dropFirst()).filter { names.contains($0.0) }.map { "\($0.0).\($0.1)" }.filter {
      !nested.contains($0)
    }
  }

  /// Kinds, reasons and HTTP headers start with a capital, and fields don't. `Spec` is still a typo.
  private func mayBeField(_ word: String) -> Bool {
    word.first?.isLowercase == true || names.contains(word.prefix(1).lowercased() + word.dropFirst())
  }

  private func isNearMiss(_ word: String) -> Bool {
    word.utf8.count >= Self.shortestNearMiss && word.first?.isLowercase == true
      && Self.variants(of: word).contains(where: variants.contains)
  }

  private static func isCamelCase(_ word: String) -> Bool {
    word.first?.isLowercase == true && word.contains(where: \.isUppercase)
  }

  /// The runs of letters and digits that start with a letter, and all other characters.
  private static func split(_ text: String) -> (words: [String], separators: String) {
    var text = text
    return text.withUTF8 { (bytes: UnsafeBufferPointer<UInt8>) -> ([String], String) in
      var (words, separators): ([String], [UInt8]) = ([], [])
      var (start, end): (Int, Int) = (0, 0)
      while end <= bytes.count {
        let byte: UInt8 = end < bytes.count ? bytes[end] : 0
        if !LiteralScanner.isLetterOrDigit(byte) {
          if end > start && bytes[start] > 57 {
            words.append(String(decoding: UnsafeBufferPointer(rebasing: bytes[start..<end]), as: UTF8.self))
          }
          if byte != 0 { separators.append(byte) }
          start = end + 1
        }
        end += 1
      }
      return (words, String(decoding: separators, as: UTF8.self))
    }
  }
}

/// A string literal of Swift source, with as much of its surroundings as shows whether it names a field.
private struct StringLiteral {
  enum Place: Equatable {
    /// `object["spec"]`
    case index
    /// `["spec": value]`
    case dictionaryKey
    /// An unlabelled argument, or an element of an array that is one: `object.has("spec")`.
    case argument(of: String)
    case other
  }

  /// The text between the quotes, with `*` for each interpolation.
  var text: String
  var line: Int
  var place: Place
  /// The key one level up: `spec` in `object["spec"]["replicas"]` and in `["spec": ["replicas": 1]]`.
  var parent: String?

  /// The literals of a file, without multi-line strings and the keys of log metadata.
  static func all(in source: String) -> [StringLiteral] {
    // The padding lets the scanner look behind and ahead without checking for the ends.
    Array("  \(source)\n\0\0\0".utf8).withUnsafeBufferPointer { bytes in
      var scanner = LiteralScanner(bytes: bytes.baseAddress!)
      scanner.scanCode()
      return scanner.literals
    }
  }
}

/// Follows brackets, comments and strings byte by byte. Regular expressions can't nest, and are too slow.
private struct LiteralScanner {
  private struct Bracket {
    var closing: Unicode.Scalar
    /// The place of a literal that stands directly in this bracket.
    var place: StringLiteral.Place = .other
    var parent: String?
    var isCollection = false
    var isLogMetadata = false
    /// The bracket's latest key, and its offset in the source.
    var key: (text: String, end: Int)?
  }

  let bytes: UnsafePointer<UInt8>
  private(set) var literals: [StringLiteral] = []
  private var offset = 2
  private var line = 1
  /// The key of the subscript that closed last, and the offset after its bracket.
  private var lastIndex: (text: String, end: Int)?

  init(bytes: UnsafePointer<UInt8>) { self.bytes = bytes }

  /// Scans to the end of the source, or past the parenthesis that closes an interpolation.
  mutating func scanCode(isInterpolation: Bool = false) {
    var open: [Bracket] = []
    while bytes[offset] != 0 {
      let byte: UInt8 = bytes[offset]
      // Most bytes are letters and spaces, and tests are compiled without optimization.
      if byte == 32 || byte >= 97 && byte <= 122 {
        offset += 1
        continue
      }
      switch Unicode.Scalar(byte) {
      case "\n": line += 1
      case "/" where self[offset + 1] == "/":
        while bytes[offset + 1] != 10 { offset += 1 }
      case "\"": scanLiteral(in: &open)
      case "(": open.append(Bracket(closing: ")", place: .argument(of: word(before: offset))))
      case "{": open.append(Bracket(closing: "}"))
      case "[": open.append(squareBracket(in: open.last))
      case ")" where open.isEmpty && isInterpolation: return
      case open.last?.closing:
        let closed: Bracket = open.removeLast()
        if closed.place == .index, let key = closed.key { lastIndex = (key.text, offset + 1) }
      default: break
      }
      offset += 1
    }
  }

  private subscript(position: Int) -> Unicode.Scalar { Unicode.Scalar(bytes[position]) }

  private func text(_ range: Range<Int>) -> String {
    String(decoding: UnsafeBufferPointer(start: bytes + range.lowerBound, count: range.count), as: UTF8.self)
  }

  static func isLetterOrDigit(_ byte: UInt8) -> Bool {
    let lowercase: UInt8 = byte | 32
    return lowercase >= 97 && lowercase <= 122 || byte >= 48 && byte <= 57
  }

  private func isInWord(_ position: Int) -> Bool { Self.isLetterOrDigit(bytes[position]) || self[position] == "_" }

  private func word(before end: Int) -> String {
    var start = end
    while isInWord(start - 1) { start -= 1 }
    return text(start..<end)
  }

  /// The offset of the last byte before `end` that is no white space.
  private func previous(_ end: Int) -> Int {
    var position = end - 1
    while position > 0 && bytes[position] <= 32 { position -= 1 }
    return position
  }

  private func squareBracket(in outer: Bracket?) -> Bracket {
    let gap: String? = lastIndex.flatMap { offset - $0.end <= 3 ? text($0.end..<offset) : nil }
    if isInWord(offset - 1) || ")]?!.".unicodeScalars.contains(self[offset - 1]) {
      return Bracket(closing: "]", place: .index, parent: gap == "" || gap == "?" ? lastIndex?.text : nil)
    }
    var bracket = Bracket(closing: "]", isCollection: true)
    let before: Int = previous(offset)
    if gap == " = " {
      bracket.parent = lastIndex?.text
    } else if self[before] == ":" {
      bracket.isLogMetadata = word(before: before) == "metadata"
      if let key = outer?.key, key.end == before { bracket.parent = key.text }
    } else if let outer, self[before] == "(" || self[before] == "," || self[before] == "[" {
      if outer.isCollection { bracket.parent = outer.parent } else { bracket.place = outer.place }
    }
    return bracket
  }

  private mutating func scanLiteral(in open: inout [Bracket]) {
    let (before, firstLine): (Unicode.Scalar, Int) = (self[previous(offset)], line)
    guard let text = scanString(), !text.isEmpty else { return }
    var literal = StringLiteral(text: text, line: firstLine, place: .other)
    let startsElement: Bool = before == "(" || before == "[" || before == ","
    if let bracket = open.last {
      if bracket.isCollection && startsElement && self[offset + 1] == ":" {
        if bracket.isLogMetadata { return }
        (literal.place, literal.parent) = (.dictionaryKey, bracket.parent)
      } else if bracket.place == .index {
        // An operand of `+` or `==` is not the subscript's key, but a branch of `?:` is.
        if before == "+" || before == "=" { return literals.append(literal) }
        (literal.place, literal.parent) = (.index, bracket.parent)
      } else if startsElement {
        literal.place = bracket.place
      }
      open[open.count - 1].key = (text, offset + 1)
    }
    literals.append(literal)
  }

  /// Moves from a string's first quote to its last byte. Returns nil for a multi-line string.
  private mutating func scanString() -> String? {
    let isRaw: Bool = self[offset - 1] == "#"
    let quotes: Int = self[offset + 1] == "\"" && self[offset + 2] == "\"" ? 3 : 1
    let hashes: Int = isRaw ? 1 : 0
    offset += quotes
    var (start, content): (Int, String) = (offset, "")
    while bytes[offset] != 0 {
      let byte: UInt8 = bytes[offset]
      if byte == 10 {
        line += 1
        // A quote in a regular expression opens no string.
        if quotes == 1 { return nil }
      } else if byte == 92, !isRaw || self[offset + 1] == "#" {
        let escape: Int = offset
        if bytes[offset + 1 + hashes] != 10 { offset += 1 + hashes }
        if self[offset] == "(" {
          content += text(start..<escape) + "*"
          offset += 1
          scanCode(isInterpolation: true)
          if bytes[offset] == 0 { break }
          start = offset + 1
        }
      } else if byte == 34, quotes == 1 || self[offset + 1] == "\"" && self[offset + 2] == "\"",
        !isRaw || self[offset + quotes] == "#"
      {
        content += text(start..<offset)
        offset += quotes + hashes - 1
        return quotes == 1 ? content : nil
      }
      offset += 1
    }
    offset -= 1
    return nil
  }
}

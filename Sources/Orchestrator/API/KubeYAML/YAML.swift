import KubeAPI
import YAMLReader
import Yams

/// YAML as kubectl's `--server-side` and people with curl send it to the API server, and as nodes find it in the
/// manifests of static pods. It is read as Kubernetes reads it: YAML 1.1, turned into JSON.
public enum YAML {
  public typealias Limits = YAMLComposer.Limits
  public typealias Failure = YAMLFailure
  public typealias RepeatedKey = YAMLComposer.RepeatedKey

  /// Reads the first document of a text in UTF-8 or, with a byte order mark, UTF-16.
  ///
  /// - Returns: and at most `Limits.repeatedKeys` repeated keys.
  public static func read(_ bytes: [UInt8]) throws(Failure) -> (value: Value, repeatedKeys: [RepeatedKey]) {
    var composer: YAMLComposer = Scalars.typed.composer(of: bytes)
    let value: Value = try Scalars.typed.value(of: try composer.nextDocument())
    return (value, composer.repeatedKeys)
  }

  /// The same for who doesn't mind repeated keys.
  public static func parse(_ bytes: [UInt8]) throws(Failure) -> Value { try read(bytes).value }

  /// Writes a value as YAML, keys in their order.
  public static func text(of value: Value) -> String {
    (try? Yams.serialize(node: node(of: value))) ?? ""
  }

  /// To other readers of YAML 1.1 `12:30` is a number to the base of 60, and `2001-01-01` a time.
  private static func isTimeToOthers(_ text: String) -> Bool {
    if text.contains(":"), text.utf8.allSatisfy("0123456789:_.+-".utf8.contains) { return true }
    return text.first?.isNumber == true && Node(text, .implicit, .plain).timestamp != nil
  }

  private static func node(of value: Value) -> Node {
    switch value {
    case .null: return Node("null", Tag(.null))
    case .bool(let flag): return Node(flag ? "true" : "false", Tag(.bool))
    case .integer(let number): return Node(String(number), Tag(.int))
    case .double: return Node(value.jsonString, Tag(.float))
    case .string(let text):
      let isPlainText =
        !["<<", "=", "y", "Y", "n", "N"].contains(text) && YAMLScalar.plain(text).string != nil && !isTimeToOthers(text)
      let style: Node.Scalar.Style =
        text.contains("\n") ? .literal : isPlainText ? .any : .doubleQuoted
      return Node(text, Tag(.str), style)
    case .array(let items): return Node(items.map(node(of:)), Tag(.seq), .block)
    case .object(let object):
      return Node(
        object.members.map { (node(of: .string($0.key)), node(of: $0.value)) }, Tag(.map), .block)
    }
  }
}

import KubeAPI
import YAMLReader

extension YAML.Scalars {
  func composer(of bytes: [UInt8]) -> YAMLComposer {
    YAMLComposer(bytes, ownKeysWin: self == .text) { (scalar: YAMLNode.Scalar) throws(YAMLFailure) -> String? in
      let key: Value = try value(of: .scalar(scalar))
      return key.isNull ? nil : key.string ?? key.jsonString
    }
  }

  /// The document as JSON has it; null where there is no document.
  func value(of node: YAMLNode?) throws(YAMLFailure) -> Value {
    switch node {
    case nil: return .null
    case .scalar(let scalar) where self == .text: return scalar.isNull ? .null : .string(scalar.text)
    case .scalar(let scalar):
      return try YAMLScalar.value(scalar.text, tag: scalar.tag, isPlain: scalar.isPlain, line: scalar.line)
    case .sequence(let elements):
      var values: [Value] = []
      for element in elements { values.append(try value(of: element)) }
      return .array(values)
    case .mapping(let members):
      var object: Value.Object = Value.Object()
      for member in members { object.set(member.key, to: try value(of: member.value)) }
      return .object(object)
    }
  }
}

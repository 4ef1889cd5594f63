/// A part of a YAML document whose aliases and merge keys are resolved. The caller decides what scalars stand for.
public enum YAMLNode: Sendable {
  public struct Scalar: Sendable {
    /// What `!!` stands for.
    public static let tagPrefix: String = "tag:yaml.org,2002:"

    public let text: String
    public let tag: String?
    /// Whether the scalar is neither quoted nor a block.
    public let isPlain: Bool
    /// Counted from 1.
    public let line: Int

    /// Whether the text is one of YAML's spellings of null. In quotes each of them is text.
    public var isNull: Bool { isPlain && ["", "~", "null", "Null", "NULL"].contains(text) }
  }

  public typealias Member = (key: String, value: YAMLNode)

  case scalar(Scalar)
  case sequence([YAMLNode])
  /// No key appears twice.
  case mapping([Member])

  public var isNull: Bool { if case .scalar(let scalar) = self { scalar.isNull } else { false } }

  /// How many sequences and mappings lie within each other; 0 for a scalar. O(nodes).
  var nestingDepth: Int {
    switch self {
    case .scalar: 0
    case .sequence(let elements): 1 + (elements.lazy.map(\.nestingDepth).max() ?? 0)
    case .mapping(let members): 1 + (members.lazy.map(\.value.nestingDepth).max() ?? 0)
    }
  }
}

/// Why a text can't be read as YAML.
public struct YAMLFailure: Error {
  /// Counted from 1, as is the column.
  public let line: Int
  public let column: Int?
  /// The problem quotes no value, since the text may hold passwords.
  public let problem: String

  public init(line: Int, column: Int? = nil, problem: String) {
    (self.line, self.column, self.problem) = (line, column, problem)
  }

  public var message: String { "yaml: line \(line): \(problem)" }
}

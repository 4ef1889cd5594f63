import KubeAPI
import Primitives

/// A parsed FlowSchema: which requests it matches, and how it divides them into flows.
struct FlowSchemaRules: Sendable {
  private enum Subject {
    case anybody
    case user(String)
    case group(String)
    /// All service accounts of a namespace, matched by their user name prefix.
    case accounts(prefix: String)
  }

  /// A list of names to match against; `names` is nil for `*`.
  private struct Names {
    private let names: [String]?

    init(_ list: Value) { names = list.strings.contains("*") ? nil : list.strings }

    func contains(_ name: @autoclosure () -> String) -> Bool { names?.contains(name()) ?? true }
  }

  private struct ResourceRule {
    let verbs: Names, groups: Names, resources: Names, namespaces: Names
    let hasClusterScope: Bool

    func matches(_ info: RequestInfo) -> Bool {
      verbs.contains(info.verb) && groups.contains(info.group) && resources.contains(info.resourceText)
        && (info.namespace.isEmpty ? hasClusterScope : namespaces.contains(info.namespace))
    }
  }

  private struct PathRule {
    let verbs: Names
    let paths: [String]

    /// A path stands for those below it, too.
    func matches(_ info: RequestInfo) -> Bool {
      verbs.contains(info.verb)
        && paths.contains { path in
          path == "*" || path == info.path
            || info.path.hasPrefix(path.hasSuffix("/*") ? String(path.dropLast()) : path + "/")
            || path.hasSuffix("/") && info.path.hasPrefix(path)
        }
    }
  }

  private struct Rule {
    let subjects: [Subject]
    let resources: [ResourceRule]
    let paths: [PathRule]
  }

  let name: String
  let uid: String
  /// The name of its priority level.
  let level: String
  /// The schema with the lowest value is matched first.
  let precedence: Int
  /// `ByUser`, `ByNamespace`, or empty for one flow.
  private let distinguisher: String
  private let rules: [Rule]

  init(_ schema: Value) {
    let spec = schema["spec"]
    name = schema["metadata"]["name"].string ?? ""
    uid = schema["metadata"]["uid"].string ?? ""
    level = spec["priorityLevelConfiguration"]["name"].string ?? ""
    precedence = spec["matchingPrecedence"].int ?? 1_000
    distinguisher = spec["distinguisherMethod"]["type"].string ?? ""
    rules = spec["rules"].elements.map { rule in
      Rule(
        subjects: rule["subjects"].elements.map(Self.subject),
        resources: rule["resourceRules"].elements.map {
          ResourceRule(
            verbs: Names($0["verbs"]), groups: Names($0["apiGroups"]), resources: Names($0["resources"]),
            namespaces: Names($0["namespaces"]), hasClusterScope: $0["clusterScope"] == true)
        },
        paths: rule["nonResourceRules"].elements.map {
          PathRule(verbs: Names($0["verbs"]), paths: $0["nonResourceURLs"].strings)
        })
    }
  }

  private static func subject(_ subject: Value) -> Subject {
    guard subject["kind"] == "ServiceAccount" else {
      let isUser = subject["kind"] == "User"
      let name = subject[isUser ? "user" : "group"]["name"].string ?? ""
      return name == "*" ? .anybody : isUser ? .user(name) : .group(name)
    }
    let prefix = "system:serviceaccount:\(subject["serviceAccount"]["namespace"].string ?? ""):"
    let name = subject["serviceAccount"]["name"].string ?? ""
    return name == "*" ? .accounts(prefix: prefix) : .user(prefix + name)
  }

  func matches(_ info: RequestInfo, by user: UserInfo) -> Bool {
    rules.contains { rule in
      let isSubject = rule.subjects.contains { subject in
        switch subject {
        case .anybody: true
        case .user(let name): user.name.hasSameBytes(as: name)
        case .group(let name): user.groups.contains(where: name.hasSameBytes)
        case .accounts(let prefix): user.name.utf8.starts(with: prefix.utf8)
        }
      }
      guard isSubject else { return false }
      return info.isResource ? rule.resources.contains { $0.matches(info) } : rule.paths.contains { $0.matches(info) }
    }
  }

  func flowName(_ info: RequestInfo, by user: UserInfo) -> String {
    distinguisher == "ByUser" ? user.name : distinguisher == "ByNamespace" ? info.namespace : ""
  }

  /// A number for the request's flow: the same for its other requests, as long as the process lives.
  func flow(_ info: RequestInfo, by user: UserInfo) -> UInt64 {
    var hasher = Hasher()
    hasher.combine(name)
    hasher.combine(flowName(info, by: user))
    return UInt64(truncatingIfNeeded: hasher.finalize())
  }
}

import KubeAPI

/// A `get` or a `list` that a trace needs. The shell carries it out with the caller's permissions.
public struct ObjectRead: Hashable, Sendable {
  /// All are served in version v1.
  public enum Resource: String, Sendable {
    case services, pods, secrets, nodes, namespaces, endpointslices, ingresses, ingressclasses, networkpolicies

    public var group: String {
      switch self {
      case .services, .pods, .secrets, .nodes, .namespaces: ""
      case .endpointslices: "discovery.k8s.io"
      case .ingresses, .ingressclasses, .networkpolicies: "networking.k8s.io"
      }
    }
  }

  public let resource: Resource
  /// Empty for all namespaces, and for resources without one.
  public var namespace: String = ""
  /// Nil for a list.
  public var name: String?
  public var labelSelector: String = ""

  public var verb: String { name == nil ? "list" : "get" }
  /// How many objects of a list are examined. The shell returns at least one more, if there are more.
  public var limit: Int { [.pods, .nodes].contains(resource) ? Trace.Limits.podsOrNodes : Trace.Limits.listed }
}

/// Why a hop can't be judged.
struct Unread: Error {
  let cause: String
}

/// The objects that the shell has read so far, and the reads that the core still waits for.
final class Readings {
  private var answers: [ObjectRead: Result<[Value], Unread>] = [:]
  private var objectCount: Int = 0
  private(set) var missing: [ObjectRead] = []
  /// Answers each read at once, so that none is ever missing.
  private let source: ((ObjectRead) -> [Value]?)?

  init(source: ((ObjectRead) -> [Value]?)? = nil) { self.source = source }

  /// - Parameter objects: nil if the caller may not read them.
  func record(_ objects: [Value]?, for read: ObjectRead) {
    let scope = read.namespace.isEmpty ? "" : " in namespace \(read.namespace)"
    let kept = objects.map { Array($0.prefix(read.limit + 1)) }
    answers[read] =
      kept.map { .success($0) } ?? .failure(Unread(cause: "you may not \(read.verb) \(read.resource)\(scope)"))
    objectCount += kept?.count ?? 0
    missing.removeAll { $0 == read }
    if objectCount >= Trace.Limits.objects { missing = [] }
  }

  /// Nil if there is no such object.
  func get(_ resource: ObjectRead.Resource, _ name: String, in namespace: String = "") throws(Unread) -> Value? {
    // The name becomes part of a path or a key, and may come from an annotation.
    guard Names.subdomainProblems(name).isEmpty else { return .none }
    return try answer(ObjectRead(resource: resource, namespace: namespace, name: name)).first
  }

  /// The start of a list.
  func sample(
    _ resource: ObjectRead.Resource, in namespace: String = "", matching selector: String = ""
  ) throws(Unread) -> (objects: [Value], isWhole: Bool) {
    let read = ObjectRead(resource: resource, namespace: namespace, labelSelector: selector)
    let objects = try answer(read)
    return (Array(objects.prefix(read.limit)), objects.count <= read.limit)
  }

  /// Returns a complete list, or throws if it is too long. For checks that can conclude nothing from a partial list.
  func all(
    _ resource: ObjectRead.Resource, in namespace: String = "", matching selector: String = ""
  ) throws(Unread) -> [Value] {
    let (objects, isWhole) = try sample(resource, in: namespace, matching: selector)
    guard isWhole else { throw Unread(cause: "there are more than \(objects.count) \(resource)") }
    return objects
  }

  private func answer(_ read: ObjectRead) throws(Unread) -> [Value] {
    if answers[read] == nil, let source { record(source(read), for: read) }
    if let answer = answers[read] { return try answer.get() }
    if objectCount < Trace.Limits.objects, !missing.contains(read) { missing.append(read) }
    // A user sees this error only if the read is never made. Otherwise the core runs again with the result.
    throw Unread(cause: "one trace reads at most \(Trace.Limits.objects) objects")
  }
}

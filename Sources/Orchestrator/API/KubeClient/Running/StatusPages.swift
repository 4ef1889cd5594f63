import HTTPServer
import KubeAPI
import KubeYAML
import Synchronization

/// A component's `/statusz` and `/flagz`: text for people, or an object for a client that asks for its kind.
/// Source: Kubernetes, "Kubernetes z-pages".
public struct StatusPages {
  private static let process: Mutex<(start: Timestamp, flags: [String: String])> = Mutex((.now, [:]))

  private let component: String
  private let version: KubernetesVersion
  private let paths: [String]

  /// - Parameter paths: the component's other pages.
  public init(_ component: String, _ version: KubernetesVersion, paths: [String]) {
    (self.component, self.version, self.paths) = (component, version, (paths + Self.paths(in: version)).sorted())
  }

  /// Records the start of this process. Tokens, passwords and URLs with credentials are not kept.
  public static func noteStart(flags: [String: String]) {
    var shown: [String: String] = flags
    for (name, value) in flags where !value.isEmpty {
      let isSecret: Bool = ["token", "secret", "password"].contains { name.hasSuffix($0) }
      if isSecret || value.contains("://") && value.contains("@") { shown[name] = "CLASSIFIED" }
    }
    process.withLock { [shown] in $0 = (.now, shown) }
  }

  public static func paths(in version: KubernetesVersion) -> [String] {
    (version.has(.componentFlagz) ? ["/flagz"] : []) + (version.has(.componentStatusz) ? ["/statusz"] : [])
  }

  /// Nil for other paths, and where the version lacks the page.
  public func response(to request: HTTPRequest) -> HTTPResponse? {
    guard Self.paths(in: version).contains(request.target.path) else { return nil }
    let kind: String = request.target.path == "/flagz" ? "Flagz" : "Statusz"
    var (object, lines): (Value, [String]) = kind == "Flagz" ? flags : status
    let accepted: [String] = request.fields.elements(of: "Accept").map { $0.filter { $0 != " " } }
    for range in accepted.isEmpty ? ["*/*"] : accepted {
      let parts: [String] = range.split(separator: ";").map(String.init)
      if ["*/*", "text/*", "text/plain"].contains(parts.first) {
        lines.insert("\(component) \(kind.lowercased())\n\(Self.warning)\n", at: 0)
        return Self.response("text/plain; charset=utf-8", Array((lines.joined(separator: "\n") + "\n").utf8))
      }
      guard ["application/json", "application/yaml"].contains(parts.first), parts.contains("g=config.k8s.io"),
        parts.contains("as=" + kind),
        let form: String = ["v1beta1", "v1alpha1"].first(where: { parts.contains("v=" + $0) })
      else { continue }
      (object["kind"], object["apiVersion"]) = (Value(kind), Value("config.k8s.io/" + form))
      object["metadata"] = ["name": Value(component)]
      return Self.response(parts[0], parts[0] == "application/json" ? object.json : Array(YAML.text(of: object).utf8))
    }
    return .text(406, "accept text/plain, or application/json;g=config.k8s.io;v=v1beta1;as=\(kind)")
  }

  /// Kubernetes' tests look for these words.
  private static let warning: String =
    "Warning: This endpoint is not meant to be machine parseable, has no formatting compatibility guarantees and is "
    + "for debugging purposes only."

  private static func response(_ type: String, _ body: [UInt8]) -> HTTPResponse {
    HTTPResponse(status: 200, fields: ["Content-Type": type], body: .bytes(body))
  }

  private var flags: (Value, [String]) {
    let flags: [(key: String, value: String)] = Self.process.withLock { $0.flags }.sorted { $0.key < $1.key }
    let object: Value = flags.reduce(into: [:]) { $0.set($1.key, to: Value($1.value)) }
    return (["flags": object], flags.map { "\($0.key)=\($0.value)" })
  }

  private var status: (Value, [String]) {
    let start: Timestamp = Self.process.withLock { $0.start }
    let seconds: Int64 = max(0, Timestamp.now.since(start).components.seconds)
    let binary: String = "\(KubernetesVersion.newest).0"
    let object: Value = [
      "startTime": Value(start.description), "uptimeSeconds": Value(seconds), "binaryVersion": Value(binary),
      "emulationVersion": Value(version.description), "paths": Value(paths),
    ]
    let lines: [String] = [
      "Started: \(start)", "Up: \(seconds / 3_600) hr \(seconds / 60 % 60) min \(seconds % 60) sec",
      "Binary version: \(binary)", "Emulation version: \(version)", "Paths: " + paths.joined(separator: " "),
    ]
    return (object, lines)
  }
}

import Dispatch
import Foundation
import KubeAPI
import KubeSchema
import TestKit
import Testing

@testable import RequestHandlers

/// Applies, updates and their owners, with the answers that kube-apiserver 1.34 gave.
///
/// A command is `VERB MANAGER OBJECT SHOWN...` with the body below it. Each `SHOWN` is a field path, which may lead
/// through lists, or `owners`, or `written` for whether the resourceVersion has changed.
///
/// To record the answers again, run with `REWRITE=1`, `KUBERNETES_URL` and `KUBERNETES_TOKEN` of a new kube-apiserver.
@Suite("Field managers", .timeLimit(.minutes(3)), .needs("curl"))
struct FieldManagerTranscripts {
  private static let environment = ProcessInfo.processInfo.environment
  private static let runner = GoldenRunner(folder: "Golden/Fields", mayRewrite: environment["KUBERNETES_URL"] != nil)

  @Test("answer as in kube-apiserver", arguments: runner.files)
  func transcript(_ file: String) async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false)
    let url = Self.environment["KUBERNETES_URL"] ?? "https://127.0.0.1:\(server.port)"
    let token = Self.environment["KUBERNETES_TOKEN"] ?? "$(cat \(server.directory.path)/pki/admin.token)"
    // Waiting for processes must not take the threads that the server runs on.
    let result: Result<Void, any Error> = await withCheckedContinuation { continuation in
      DispatchQueue.global().async {
        var session = Session(url: url, token: token)
        continuation.resume(returning: Result { try Self.runner.run(file) { try session.perform($0) } })
      }
    }
    await server.stop()
    try result.get()
  }

  private struct Session {
    let url: String
    let token: String
    var revision = Value.null

    private static let collections = [
      "configmaps": "/api/v1/namespaces/default", "pods": "/api/v1/namespaces/default", "nodes": "/api/v1",
      "serviceaccounts": "/api/v1/namespaces/default", "deployments": "/apis/apps/v1/namespaces/default",
      "clusterroles": "/apis/rbac.authorization.k8s.io/v1", "pools": "/apis/example.com/v1/namespaces/default",
      "customresourcedefinitions": "/apis/apiextensions.k8s.io/v1",
    ]
    private static let verbs = [
      "apply": ("PATCH", "apply-patch+yaml", ""), "force": ("PATCH", "apply-patch+yaml", "&force=true"),
      "merge": ("PATCH", "merge-patch+json", ""), "patch": ("PATCH", "strategic-merge-patch+json", ""),
      "post": ("POST", "yaml", ""), "try": ("POST", "yaml", "&dryRun=All"), "put": ("PUT", "yaml", ""),
      "get": ("GET", "json", ""), "await": ("GET", "json", ""), "delete": ("DELETE", "json", ""),
    ]

    mutating func perform(_ command: GoldenCommand) throws -> String {
      if command.name == "await" { _ = waitUntil(seconds: 60) { (try? send(command).code) == 200 } }
      let (code, answer) = try send(command)
      guard code < 300 else { return "\(code) \(answer["message"].string ?? "")" }
      var lines = [String(code)]
      for shown in command.arguments.dropFirst(2) {
        switch shown {
        case "owners": lines += Self.owners(of: answer)
        case "written": lines.append("written: \(answer["metadata"]["resourceVersion"] != revision)")
        default:
          let steps = shown.split(separator: ".").map(String.init)
          lines.append("\(steps.last ?? ""): \(Self.value(at: steps[...], in: answer).goText)")
        }
      }
      revision = answer["metadata"]["resourceVersion"]
      return lines.joined(separator: "\n")
    }

    private func send(_ command: GoldenCommand) throws -> (code: Int, answer: Value) {
      let (method, type, query) = try #require(Self.verbs[command.name])
      let object = command.arguments[1]
      let path = Self.collections[String(object.prefix { $0 != "/" })].map { "\($0)/\(object)" } ?? object
      let output = try Shell.run(
        "curl -sk -X \(method) -w '%{http_code}' -H 'Content-Type: application/\(type)' --data-binary @- "
          + "-H \"Authorization: Bearer \(token)\" '\(url)\(path)?fieldManager=\(command.arguments[0])\(query)'",
        input: command.input
      ).output
      return (Int(output.suffix(3)) ?? 0, try Value(json: String(output.dropLast(3))))
    }

    private static func value(at steps: ArraySlice<String>, in object: Value) -> Value {
      guard let step = steps.first else { return object }
      if let items = object.array { return .array(items.map { value(at: steps, in: $0) }) }
      return value(at: steps.dropFirst(), in: object[step])
    }

    /// By name: the order of entries depends on the second in which they were written.
    private static func owners(of object: Value) -> [String] {
      object["metadata"]["managedFields"].elements.map { entry in
        let name = ["manager", "operation", "apiVersion", "subresource"].compactMap { entry[$0].string }
        let paths = FieldSet(entry["fieldsV1"]).paths.sorted().map { "\n  " + $0 }
        return name.joined(separator: " ") + (entry["time"].isNull ? ", no time" : "") + paths.joined()
      }.sorted()
    }
  }
}

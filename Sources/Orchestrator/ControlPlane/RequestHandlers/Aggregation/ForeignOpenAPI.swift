import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeDiscovery
import Synchronization

/// What other servers publish of their groups, to stand in this server's OpenAPI documents.
package struct ForeignOpenAPI: Sendable {
  /// Where the third version's documents are, by name (`apis/GROUP/VERSION`), in order.
  package private(set) var places: [Value.Object.Member] = []
  /// Documents of the second version.
  package private(set) var documents: [Value] = []
  /// Of all that.
  package private(set) var hash = ""

  /// - Parameter answers: what each version's server has at `/openapi/v3` and `/openapi/v2`; null for nothing.
  package init(_ answers: [GroupVersion: (third: Value, second: Value)] = [:]) {
    var content: [UInt8] = []
    for (groupVersion, answer) in answers.sorted(by: { $0.key.apiVersion < $1.key.apiVersion }) {
      let name = OpenAPIDocument.name(of: groupVersion)
      let place = answer.third["paths"][name]
      if !place.isNull { places.append(Value.Object.Member(key: name, value: place)) }
      let document = OpenAPIVersion2.part(of: answer.second, below: "/\(name)/")
      if !document["paths"].isEmpty { documents.append(document) }
      content += place.json + document.json
    }
    if !answers.isEmpty { hash = ContentHash.hex(content) }
  }
}

extension Aggregation {
  enum OpenAPILimits {
    /// How long a server's documents count as they were, and how long it isn't asked again where it gave none.
    static let life: Duration = .seconds(60)
    static let retry: Duration = .seconds(10)
    static let answer: Duration = .seconds(5)
    /// Bytes of one document.
    static let documentBytes = 32 << 20
  }

  /// The other servers' documents. Only who asks first waits for them, not least because a server may be down.
  package func openAPI() async -> ForeignOpenAPI {
    let extensions = extensions
    if extensions.isEmpty { return ForeignOpenAPI() }
    let groupVersions = Set(extensions.keys)
    guard let known = published.withLock({ $0 }), known.groupVersions == groupVersions else {
      return await ask(extensions)
    }
    if MonotonicTime.now >= known.expiry {
      published.withLock { $0?.expiry = MonotonicTime.now + OpenAPILimits.life }
      Task { _ = await ask(extensions) }
    }
    return known.openAPI
  }

  private func ask(_ extensions: [GroupVersion: ExtensionAddress]) async -> ForeignOpenAPI {
    let answers = await withTaskGroup(of: (GroupVersion, Value, Value).self) { group in
      for (groupVersion, address) in extensions {
        group.addTask { [self] in
          async let third = document("/openapi/v3", of: address)
          async let second = document("/openapi/v2", of: address)
          return (groupVersion, await third, await second)
        }
      }
      var answers: [GroupVersion: (third: Value, second: Value)] = [:]
      for await (groupVersion, third, second) in group { answers[groupVersion] = (third, second) }
      return answers
    }
    let openAPI = ForeignOpenAPI(answers)
    let isWhole = answers.values.allSatisfy { !$0.third.isNull || !$0.second.isNull }
    let expiry = MonotonicTime.now + (isWhole ? OpenAPILimits.life : OpenAPILimits.retry)
    published.withLock {
      $0 = Published(groupVersions: Set(extensions.keys), openAPI: openAPI, expiry: expiry)
    }
    return openAPI
  }

  /// - Returns: null where the server doesn't answer, or has no such document.
  private func document(_ path: String, of address: ExtensionAddress) async -> Value {
    // Kubernetes' own name for who asks this.
    let request = OutgoingRequest(
      method: "GET", target: path,
      headers: [
        ("accept", "application/json"), ("x-remote-user", "system:aggregator"),
        ("x-remote-group", "system:authenticated"),
      ])
    do {
      let response = try await connections.send(
        request, to: address, timeout: OpenAPILimits.answer, isRepeatable: true)
      guard response.status == 200 else { return .null }
      let bytes: [UInt8]? = try await within(OpenAPILimits.answer) {
        try await response.body.collect(limit: OpenAPILimits.documentBytes)
      }
      return try bytes.map { try Value(json: $0) } ?? .null
    } catch {
      return .null
    }
  }
}

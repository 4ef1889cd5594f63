import HostEnvironment
import KubeAPI

extension APIClient {
  /// Whether the API server has a kind. Asks until a server answers; false when the task is cancelled.
  public func serves(_ type: ResourceType) async -> Bool {
    guard let groupVersion: String = try? URLPath(type.kind.groupVersion).target() else { return false }
    var backoff = Backoff(first: .milliseconds(100), last: .seconds(5))
    while !Task.isCancelled {
      let answer = try? await text(groupVersion)
      if answer?.status == 404 { return false }
      if let answer, answer.status == 200, let list = try? Value(json: Array(answer.text.utf8)) {
        return list["resources"].elements.contains { $0["name"].string == type.plural }
      }
      try? await Task.pause(for: backoff.next())
    }
    return false
  }
}

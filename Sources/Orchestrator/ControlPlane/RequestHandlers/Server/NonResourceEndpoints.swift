import HTTPServer
import KubeAPI

/// The paths besides resources, health and metrics. They are seldom asked for, so `APIServer` serves them unoptimized.
package protocol NonResourceEndpoints: Sendable {
  /// The response to `/version`, which needs no authorization.
  var version: HTTPResponse { get }

  /// Serves the web UI's requests below `/ui`, and authorizes each of them itself.
  func page(_ request: HTTPRequest, of user: UserInfo) async throws(StatusError) -> HTTPResponse

  /// Serves an authorized request for any other path, such as discovery and OpenAPI.
  func answer(_ request: HTTPRequest, _ info: RequestInfo) async throws(StatusError) -> HTTPResponse
}

import HTTPServer
import KubeAPI
import RequestHandlers

/// Routes the requests for discovery, OpenAPI, the cluster's version and the web UI.
struct ServerEndpoints: NonResourceEndpoints {
  let documents: APIDocuments
  let aggregation: Aggregation
  let pages: PageEndpoints
  let clusterVersion: VersionEndpoint
  let versionHeader: @Sendable () -> (name: String, value: String)?

  var version: HTTPResponse {
    var response: HTTPResponse = documents.version
    if let header = versionHeader() { response.fields.append(header.name, header.value) }
    return response
  }

  func page(_ request: HTTPRequest, of user: UserInfo) async throws(StatusError) -> HTTPResponse {
    try await pages.answer(request, of: user)
  }

  func answer(_ request: HTTPRequest, _ info: RequestInfo) async throws(StatusError) -> HTTPResponse {
    if info.path == VersionEndpoint.path { return try await clusterVersion.answer(request) }
    guard info.verb == "get" || info.verb == "head" else { throw .methodNotAllowed }
    let foreign: ForeignOpenAPI? = APIDocuments.isOpenAPI(request.target) ? await aggregation.openAPI() : nil
    guard let answer = try documents.answer(request, foreign: foreign) else { throw .unknownPath }
    return answer
  }
}

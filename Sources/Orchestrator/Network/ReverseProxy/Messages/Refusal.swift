/// A response that the proxy gives by itself. The raw value is its status.
public enum Refusal: Int, Error {
  case noContent = 204
  case movedPermanently = 301
  case found = 302
  case seeOther = 303
  case temporaryRedirect = 307
  case permanentRedirect = 308
  case badRequest = 400
  case unauthorized = 401
  case forbidden = 403
  case noRoute = 404
  case methodNotAllowed = 405
  case requestTimeout = 408
  case bodyTooLarge = 413
  case pathTooLong = 414
  case oldTLS = 426
  case tooManyRequests = 429
  case headTooLarge = 431
  case authenticationFailed = 500
  case unknownEncoding = 501
  case badGateway = 502
  case noEndpoints = 503
  case gatewayTimeout = 504
  case unknownVersion = 505
  case loopDetected = 508

  var reason: StaticString {
    switch self {
    case .noContent: "No Content"
    case .movedPermanently: "Moved Permanently"
    case .found: "Found"
    case .seeOther: "See Other"
    case .temporaryRedirect: "Temporary Redirect"
    case .permanentRedirect: "Permanent Redirect"
    case .badRequest: "Bad Request"
    case .unauthorized: "Unauthorized"
    case .forbidden: "Forbidden"
    case .noRoute: "Not Found"
    case .methodNotAllowed: "Method Not Allowed"
    case .requestTimeout: "Request Timeout"
    case .bodyTooLarge: "Content Too Large"
    case .pathTooLong: "URI Too Long"
    case .oldTLS: "Upgrade Required"
    case .tooManyRequests: "Too Many Requests"
    case .headTooLarge: "Request Header Fields Too Large"
    case .authenticationFailed: "Internal Server Error"
    case .unknownEncoding: "Not Implemented"
    case .badGateway: "Bad Gateway"
    case .noEndpoints: "Service Unavailable"
    case .gatewayTimeout: "Gateway Timeout"
    case .unknownVersion: "HTTP Version Not Supported"
    case .loopDetected: "Loop Detected"
    }
  }

  var body: StaticString {
    switch self {
    case .noContent: ""
    case .movedPermanently: "301 moved permanently\n"
    case .found: "302 found\n"
    case .seeOther: "303 see other\n"
    case .temporaryRedirect: "307 temporary redirect\n"
    case .permanentRedirect: "308 permanent redirect\n"
    case .badRequest: "400 the request is malformed or ambiguous\n"
    case .unauthorized: "401 authentication is required\n"
    case .forbidden: "403 access is denied\n"
    case .noRoute: "404 page not found\n"
    case .methodNotAllowed: "405 CONNECT is not served\n"
    case .requestTimeout: "408 the request did not arrive in time\n"
    case .bodyTooLarge: "413 the request body is too large\n"
    case .pathTooLong: "414 the path is too long for this host's regular expressions\n"
    case .oldTLS: "426 this site requires TLS 1.3\n"
    case .tooManyRequests: "429 too many requests\n"
    case .headTooLarge: "431 the request headers are too large\n"
    case .authenticationFailed: "500 the authentication service failed\n"
    case .unknownEncoding: "501 the only supported transfer encoding is chunked\n"
    case .badGateway: "502 the service gave no valid response\n"
    case .noEndpoints: "503 the service has no ready endpoint, or its Ingress has a configuration error\n"
    case .gatewayTimeout: "504 the service did not respond in time\n"
    case .unknownVersion: "505 supported HTTP versions are 1.0, 1.1 and 2\n"
    case .loopDetected: "508 the authentication service itself requires authentication\n"
    }
  }
}

/// A response that the proxy gives by itself. The raw value is its status.
enum Refusal: Int, Error {
  case badRequest = 400
  case noRoute = 404
  case methodNotAllowed = 405
  case requestTimeout = 408
  case headTooLarge = 431
  case unknownEncoding = 501
  case badGateway = 502
  case noEndpoints = 503
  case gatewayTimeout = 504
  case unknownVersion = 505

  var reason: StaticString {
    switch self {
    case .badRequest: "Bad Request"
    case .noRoute: "Not Found"
    case .methodNotAllowed: "Method Not Allowed"
    case .requestTimeout: "Request Timeout"
    case .headTooLarge: "Request Header Fields Too Large"
    case .unknownEncoding: "Not Implemented"
    case .badGateway: "Bad Gateway"
    case .noEndpoints: "Service Unavailable"
    case .gatewayTimeout: "Gateway Timeout"
    case .unknownVersion: "HTTP Version Not Supported"
    }
  }

  var body: StaticString {
    switch self {
    case .badRequest: "400 the request is malformed or ambiguous\n"
    case .noRoute: "404 page not found\n"
    case .methodNotAllowed: "405 CONNECT is not served\n"
    case .requestTimeout: "408 the request did not arrive in time\n"
    case .headTooLarge: "431 the request headers are too large\n"
    case .unknownEncoding: "501 the only transfer encoding is chunked\n"
    case .badGateway: "502 the service gave no valid response\n"
    case .noEndpoints: "503 the service has no ready endpoint, or its route is closed\n"
    case .gatewayTimeout: "504 the service did not respond in time\n"
    case .unknownVersion: "505 supported HTTP versions are 1.0, 1.1 and 2\n"
    }
  }
}

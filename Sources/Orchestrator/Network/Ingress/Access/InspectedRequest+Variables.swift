import IngressRules
import Primitives
import ReverseProxy

extension InspectedRequest {
  /// Scheme, host and port, as the client wrote them.
  var site: String { "\(value(of: .scheme))://\(self["host"] ?? "")" }

  /// Expands a URL or path template. Capture groups and header values are escaped, so that they can't start a query
  /// string or add a parameter to one.
  func url(_ template: NginxTemplate, groups: [String] = []) -> String {
    var url = ""
    for part in template.parts {
      let reserved =
        switch part {
        case .group, .header, .path: url.utf8.contains(UInt8(ascii: "?")) ? "#&+;" : "#?"
        default: ""
        }
      url += Self.escape(value(of: part, groups: groups).utf8, reserved: reserved)
    }
    return url
  }

  func value(of part: NginxTemplate.Part, groups: [String] = []) -> String {
    switch part {
    case .text(let text): text
    case .group(let index): index < groups.count ? groups[index] : ""
    case .header(let name): self[name] ?? ""
    case .scheme: isSecure ? "https" : "http"
    case .host: host
    case .method: method
    case .client: client?.description ?? ""
    case .target: target
    case .escapedTarget: Self.escape(target.utf8, reserved: "\"#$%&+,/:;<=>?@[\\]^`{|}")
    case .path: path
    case .query: query
    case .queryMark: query.isEmpty ? "" : "?"
    }
  }
}

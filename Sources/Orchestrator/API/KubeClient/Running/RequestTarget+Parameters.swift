import HTTPServer
import KubeAPI
import Primitives

/// Reads the typed parameters of a query, for the API server and for the node. Of repeated parameters, the first
/// counts.
///
/// Source: Kubernetes, the conversions of `k8s.io/apimachinery/pkg/runtime`.
extension RequestTarget {
  /// Only `0` and `false`, in any case, are false. So `follow=True`, `watch=1` and a bare `watch` are all true.
  package func boolean(_ name: String) -> Bool? { value(of: name).map { $0 != "0" && $0.lowercased() != "false" } }

  package func isTrue(_ name: String) -> Bool { boolean(name) == true }

  /// An empty value counts as absent, although Kubernetes refuses it: earlier releases accepted it.
  package func integer(_ name: String) throws(StatusError) -> Int64? {
    guard let text = value(of: name), !text.isEmpty else { return nil }
    guard let number = Int64(text) else {
      let digits: Substring = text.dropFirst(text.hasPrefix("-") || text.hasPrefix("+") ? 1 : 0)
      let isNumeric: Bool = !digits.isEmpty && digits.allSatisfy { $0.isASCII && $0.isNumber }
      throw .badRequest(
        "strconv.ParseInt: parsing \(quoted(text)): \(isNumeric ? "value out of range" : "invalid syntax")")
    }
    return number
  }

  /// A time in the format of RFC 3339, with any offset. An empty value and `null` count as absent.
  package func time(_ name: String) throws(StatusError) -> Timestamp? {
    guard let text = value(of: name), !text.isEmpty, text != "null" else { return nil }
    do { return try Timestamp(text) } catch { throw .badRequest(error.message) }
  }
}

import HTTPServer
import KubeAPI

/// Paths by which one watched before there was `?watch=true`. Some clients still do.
///
/// | path | the same as |
/// |---|---|
/// | `/api/v1/watch/pods` | `/api/v1/pods?watch=true` |
/// | `/api/v1/watch/namespaces/ns/pods/p` | `/api/v1/namespaces/ns/pods?watch=true&fieldSelector=metadata.name=p` |
///
/// Source: Kubernetes API reference, "Watch" and "Watch List" of each kind.
extension RequestTarget {
  /// The same as a list that is watched; itself for all other paths.
  package var withoutWatchPath: RequestTarget {
    let place = segments.first == "api" ? 2 : 3
    guard ["api", "apis"].contains(segments.first), segments.count > place + 1, segments[place] == "watch"
    else { return self }
    var parts: [String] = segments
    parts.remove(at: place)
    var query = "watch=true"
    // `namespaces/ns/pods/p` and `nodes/n`: what comes in pairs ends with a name.
    if (parts.count - place).isMultiple(of: 2) {
      query += "&fieldSelector=" + PercentEncoding.encode(FieldSelector.text(name: parts.removeLast()))
    }
    let path: String = parts.reduce(into: URLPath()) { $0.append($1) }.text
    return RequestTarget("\(path)?\(query)&\(rawQuery)") ?? self
  }
}

import KubeAPI
import SnapshotStorage

/// What an undelete leaves behind because a namespace, a definition or a StatefulSet was deleted more than once. Pure.
///
/// An undelete restores the last deletion, when the object may have been an empty replacement. Mixing in the contents
/// of earlier ones would bring back what was deleted on purpose, so the notes name the earlier moments instead.
struct EarlierDeletions: Sendable {
  /// The newest moments that are named although no volume depends on them.
  private static let namedMoments: Int = 3

  private let object: Value
  /// Oldest first.
  private let spans: [Deletions.Span]
  /// The claims of a namespace that were deleted with an earlier namespace of its name, or out of one.
  let claims: [Deletions.Deletion]

  /// - Returns: nil if the object was deleted only once.
  init?(before last: Deletions.Deletion, among deletions: Deletions) {
    let spans: [Deletions.Span] = (deletions.spans[last.past.key] ?? []).filter { $0.start < last.revision }
    guard let end: Int64 = spans.last?.end else { return nil }
    object = last.object
    self.spans = spans
    let namespace: String? = last.object.isKind("Namespace") ? AnyObjectView(last.object).name : nil
    claims = deletions.claims.values.joined()
      .filter { AnyObjectView($0.object).namespace == namespace && $0.revision <= end }
      .sorted { $0.revision > $1.revision }
  }

  /// - Parameter isLeftBehind: whether a claim's volume may have its data, and no other note leads to it.
  func notes(flags: String, isLeftBehind: (PastObject) -> Bool) -> [String] {
    var remaining: [Deletions.Deletion] = claims.filter { isLeftBehind($0.past) }
    var notes: [String] = []
    for (index, span) in spans.reversed().enumerated() {
      let range: ClosedRange<Int64> = span.start...span.end
      let taken: [String] = remaining.filter { range.contains($0.revision) }.map { AnyObjectView($0.object).name }
      remaining.removeAll { range.contains($0.revision) }
      guard index < Self.namedMoments || !taken.isEmpty else { continue }
      let time: String = span.time.map { ", by \(TypedTime.text($0))" } ?? ""
      let volumes: String = taken.isEmpty ? "" : ", WITH THE VOLUMES OF \(taken.sorted().joined(separator: ", "))"
      notes.append(
        "\(object.title) WAS ALSO DELETED EARLIER\(time)\(volumes). To get what it had then, run "
          + "\(Self.command(for: object, before: span.start, flags: flags)).")
    }
    return notes
      + remaining.map {
        "\($0.object.title) was deleted from an earlier \(object.title). To get its data, run "
          + "\(Self.command(for: $0.object, before: $0.revision, flags: flags))."
      }
  }

  private static func command(for object: Value, before revision: Int64, flags: String) -> String {
    let view: AnyObjectView = AnyObjectView(object)
    let kind: String = (object["kind"].string ?? "").lowercased()
    let namespace: String = view.namespace.isEmpty ? "" : " -n \(view.namespace)"
    return "'martlet undelete \(kind) \(view.name)\(namespace) --revision \(revision - 1)\(flags)'"
  }
}

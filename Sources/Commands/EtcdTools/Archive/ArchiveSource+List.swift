import Archive
import Diagnostics
import Foundation
import StoreMember

extension ArchiveSource {
  private struct Row: Encodable {
    let history: String
    let from: String
    let to: String
    let firstRevision: Int64
    let lastRevision: Int64
    let size: UInt64
  }

  /// Prints the spans that can be restored, as a table or as JSON. An archive without spans gets no table.
  public func printSpans(asJSON: Bool) throws {
    var rows: [Row] = []
    for listed in catalogs {
      let (catalog, damage): (ArchiveCatalog, [String]) = try verified(listed)
      for line in damage { printError("martlet: \(line)") }
      rows += catalog.spans.map { span in
        Row(
          history: ArchiveFile.folder(of: catalog.history), from: span.startTime.archiveTimeText,
          to: span.endTime.archiveTimeText, firstRevision: span.snapshot.revision, lastRevision: span.endRevision,
          size: span.bytes)
      }
    }
    if foreignObjects > 0 {
      printError("martlet: \(foreignObjects) objects in \(name) are for another encryption key, or for none")
    }
    if asJSON {
      let encoder: JSONEncoder = JSONEncoder()
      encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
      return printNow(String(decoding: try encoder.encode(rows), as: UTF8.self))
    }
    guard !rows.isEmpty else { return }
    let cells: [[String]] = rows.map {
      [$0.history, $0.from, $0.to, "\($0.firstRevision) to \($0.lastRevision)", GoText.size($0.size)]
    }
    printNow("Any moment in these spans can be restored from \(LogLines.escaped(name)):")
    printNow(TextTable(titles: ["history", "from", "to", "revisions", "size"], rows: cells).text)
  }
}

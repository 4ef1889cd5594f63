import Logging
import NIOCore

/// Messages are constant, and values are metadata, so that a pipeline can group and filter entries.
///
/// A message may name metadata in braces: `cannot remove {path}: {error}`. The text log puts the values in their
/// places. The JSON log keeps the message without a final `: {error}`, and has each value as a field. Where that leaves
/// no useful message, or etcd has its own words for the event, the metadata `msg` is the JSON log's message.
enum LogTemplate {
  /// The message with its values in place, and the metadata that it doesn't name.
  static func sentence(_ template: String, _ metadata: Logger.Metadata) -> (text: String, rest: Logger.Metadata) {
    var rest = metadata.mapValues { Logger.MetadataValue.string(text(of: $0)) }
    rest["msg"] = nil
    // One pass over the template alone: braces in a value stay text.
    let pieces = template.split(separator: "{", omittingEmptySubsequences: false)
    var sentence = String(pieces[0])
    for piece in pieces.dropFirst() {
      let name = String(piece.prefix { $0 != "}" })
      guard name.count < piece.count, let value = metadata[name] else {
        sentence += "{" + piece
        continue
      }
      sentence += text(of: value) + piece.dropFirst(name.count + 1)
      rest[name] = nil
    }
    return (sentence, rest)
  }

  /// The `msg` of the JSON log.
  static func constantMessage(_ template: String, _ metadata: Logger.Metadata) -> String {
    if let message = metadata["msg"] { return "\(message)" }
    let ending = metadata.keys.lazy.map { ": {\($0)}" }.first(where: template.hasSuffix)
    return String(template.dropLast(ending?.count ?? 0))
  }

  /// Socket addresses and durations are written as people and Go write them.
  static func text(of value: Logger.MetadataValue) -> String {
    switch value {
    case .stringConvertible(let address as SocketAddress):
      guard let host = address.ipAddress, let port = address.port else { return address.pathname ?? "" }
      return host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    case .stringConvertible(let duration as Duration): return GoText.duration(duration)
    default: return "\(value)"
    }
  }
}

/// The text log: one sentence a line, after the metadata that the sentence doesn't name.
struct TextLogHandler: LogHandler {
  let stream: StreamLogHandler
  var metadata: Logger.Metadata = [:]
  var logLevel: Logger.Level = .info

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) {
    let (text, rest) = LogTemplate.sentence("\(event.message)", metadata.merging(event.metadata ?? [:]) { $1 })
    var event = event
    (event.message, event.metadata) = ("\(text)", rest)
    stream.log(event: event)
  }
}

import Glibc
import Logging

/// Writes each entry as one JSON object, with the keys of etcd's logger or of Kubernetes' components.
struct JSONLogHandler: LogHandler {
  let label: String
  let format: LogFormat
  /// Writes one line with its line feed.
  let output: @Sendable (String) -> Void
  var metadata: Logger.Metadata = [:]
  var logLevel: Logger.Level = .info

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) {
    var values = metadata.merging(event.metadata ?? [:]) { $1 }
    if let error = event.error { values["error"] = "\(error)" }
    let message = LogTemplate.constantMessage("\(event.message)", values)
    values["msg"] = nil
    var fields: [(key: String, json: String)] = [
      ("level", Self.quoted(Self.name(of: event.level))), ("ts", timestamp()),
      ("caller", Self.quoted("\(event.file):\(event.line)")), ("msg", Self.quoted(message)),
    ]
    if format == .kubernetes {
      fields.append(("logger", Self.quoted(label)))
      // Kubernetes marks an error by leaving the verbosity out.
      if event.level < .error { fields.append(("v", event.level < .info ? "4" : "0")) }
    }
    let names = format == .etcd ? Self.etcdNames : Self.kubernetesNames
    for (name, value) in values.sorted(by: { $0.key < $1.key }) {
      var key = names[name] ?? name
      // Parsers disagree about a repeated key.
      while fields.contains(where: { $0.key == key }) { key += "_" }
      fields.append((key, Self.quoted(LogTemplate.text(of: value))))
    }
    output("{" + fields.map { "\(Self.quoted($0.key)):\($0.json)" }.joined(separator: ",") + "}\n")
  }

  /// The fields that etcd or Kubernetes names differently from Martlet's text log.
  private static let etcdNames: [String: String] = [
    "client": "remote-addr", "remote": "remote-addr", "reason": "error",
  ]
  private static let kubernetesNames: [String: String] = ["error": "err"]

  private static func name(of level: Logger.Level) -> String {
    switch level {
    case .trace, .debug: "debug"
    case .info, .notice: "info"
    case .warning: "warn"
    case .error: "error"
    case .critical: "fatal"
    }
  }

  /// RFC 3339 for etcd, and milliseconds since 1970 for Kubernetes.
  private func timestamp() -> String {
    func digits(_ number: some BinaryInteger, _ count: Int) -> String { String("000000\(number)".suffix(count)) }
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    let microseconds = now.tv_nsec / 1_000
    guard format == .etcd else { return "\(now.tv_sec * 1_000 + microseconds / 1_000).\(digits(microseconds, 3))" }
    var utc = tm()
    gmtime_r(&now.tv_sec, &utc)
    let day = "\(utc.tm_year + 1900)-\(digits(utc.tm_mon + 1, 2))-\(digits(utc.tm_mday, 2))"
    let time = [utc.tm_hour, utc.tm_min, utc.tm_sec].map { digits($0, 2) }.joined(separator: ":")
    return "\"\(day)T\(time).\(digits(microseconds, 6))Z\""
  }

  /// Escapes more than JSON asks for: no control character reaches the terminal of whoever reads the log.
  private static func quoted(_ text: String) -> String {
    var quoted = "\""
    for scalar in text.unicodeScalars {
      if LogLines.isControl(scalar) {
        quoted += "\\u" + GoText.hexadecimal(UInt64(scalar.value), digits: 4)
      } else {
        if scalar == "\"" || scalar == "\\" { quoted += "\\" }
        quoted.unicodeScalars.append(scalar)
      }
    }
    return quoted + "\""
  }
}

import HTTPServer
import KubeAPI
import KubeYAML
import YAMLReader

extension Value.Parsed {
  /// Reads a request's body as YAML.
  ///
  /// - Throws: 400 for invalid YAML, and for duplicate keys under strict validation: clients expect those to be
  ///   reported by line number.
  init(yamlOf request: HTTPRequest) throws(StatusError) {
    // Most YAML bodies are really JSON, which parses much faster.
    let first = request.body.first { !" \t\r\n".utf8.contains($0) }
    if first == UInt8(ascii: "{"), let parsed = try? Value.parse(request.body) {
      self = parsed
      return
    }
    let (value, repeatedKeys): (Value, [YAML.RepeatedKey])
    do throws(YAML.Failure) { (value, repeatedKeys) = try YAML.read(request.body) } catch {
      throw .badRequest("error decoding YAML: \(error.message)")
    }
    if !repeatedKeys.isEmpty, request.target.value(of: "fieldValidation") == "Strict" {
      let lines = repeatedKeys.map { "\n  line \($0.line): key \(quoted($0.key)) already set in map" }
      throw .badRequest(
        "error strict decoding YAML: error converting YAML to JSON: yaml: unmarshal errors:" + lines.joined())
    }
    self.init(value: value, duplicates: repeatedKeys.map(\.path))
  }
}

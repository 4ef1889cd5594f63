import KubeAPI
import KubeYAML
import Testing
import YAMLReader

/// The expected values are what kube-apiserver 1.34 makes of such bodies.
@Suite("YAML") struct YAMLTests {
  @Test(
    "is read as Kubernetes reads it",
    arguments: [
      ("[y, N, on, oN, 'y', ~, nULL]", #"["y","N",true,"oN","y",null,"nULL"]"#),
      (
        "[010, 08, 0x1F, -0b11, 1_000, _1, 1.0, .5, 1e3, 0x1p3, 0x-1]",
        #"[8,8,31,-3,1000,"_1",1,0.5,1000,"0x1p3","0x-1"]"#
      ),
      ("[!!binary aGk=, !!str 1, !!int '1', !!float 1, !other 1]", #"["hi","1",1,1,"1"]"#),
      ("{0x10: a, yes: b}", #"{"16":"a","true":"b"}"#),
      ("a: &a {p: 1, q: 1}\nb: {<<: *a, q: 2}", #"{"a":{"p":1,"q":1},"b":{"p":1,"q":2}}"#),
      ("{<<: [{p: 1}, {p: 2, q: 2}], '<<': 3}", #"{"p":1,"q":2,"<<":3}"#),
      ("\u{feff}---\na: 1\nb: 2\n---\n", #"{"a":1,"b":2}"#),
      ("", "null"),
    ])
  func values(text: String, json: String) throws {
    #expect(try YAML.parse(Array(text.utf8)).jsonString == json)
  }

  @Test("may be UTF-16 with a byte order mark") func utf16() throws {
    let bytes: [UInt8] = "\u{feff}a: ü".utf16.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
    #expect(try YAML.parse(bytes) == ["a": "ü"])
  }

  @Test("tells of repeated keys, and keeps the last value") func repeatedKeys() throws {
    let (value, keys) = try YAML.read(Array("a:\n- b: 1\n  b: 2\n".utf8))
    #expect(value == ["a": [["b": 2]]])
    #expect(keys.map { "\($0.line) \($0.path)" } == ["3 a[0].b"])
    #expect(throws: YAML.FileFailure(line: 4, problem: "the key \"b\" appears twice")) {
      try YAML.documents(in: Array("a: 1\n---\nb: 1\nb: 2\n".utf8))
    }
  }

  @Test("names the line of what is wrong", arguments: [".inf", "!!binary '%'", "!!int a", "{<<: 1}", "{~: 1}", "*a"])
  func errors(text: String) {
    let error = #expect(throws: YAML.Failure.self) { try YAML.parse(Array("a: 1\nb: \(text)\n".utf8)) }
    #expect(error?.message.hasPrefix("yaml: line 2: ") == true)
  }

  @Test("is written so that texts stay texts, as keys too") func writing() throws {
    let texts = ["y", "n", "on", "<<", "", "1e3", "0x1f", ".inf", "~", "12:30", "a\nb"]
    let value = Value.object(Value.Object(texts.map { ($0, Value.string($0)) }))
    #expect(try YAML.parse(Array(YAML.text(of: value).utf8)) == value)
  }
}

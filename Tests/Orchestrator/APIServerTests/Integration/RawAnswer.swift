import Foundation
import KubeAPI

/// An answer as curl got it.
struct RawAnswer {
  /// In lower case.
  var head: String
  var body: [UInt8]

  var status: Int { Int(head.split(separator: " ").dropFirst().first ?? "") ?? 0 }
  var text: String { String(decoding: body, as: UTF8.self) }

  func field(_ name: String) -> String? {
    head.split(separator: "\r\n").first { $0.hasPrefix(name + ": ") }.map { String($0.dropFirst(name.count + 2)) }
  }
}

extension ServerFixture {
  var adminToken: String {
    ((try? String(contentsOfFile: directory.path + "/pki/admin.token", encoding: .utf8)) ?? "")
      .trimmingCharacters(in: .newlines)
  }

  /// Asks by curl, as the administrator unless `isAdmin` is false.
  func ask(_ target: String, _ options: String = "", isAdmin: Bool = true) async throws -> RawAnswer {
    let folder = TemporaryDirectory()
    let authorization = isAdmin ? "-H 'Authorization: Bearer \(adminToken)'" : ""
    let outcome = try await Shell.runApart(
      "curl -skN --max-time 60 -D - -o \(folder.path)/body \(authorization) \(options) "
        + "'https://127.0.0.1:\(port)\(target)'")
    return withExtendedLifetime(folder) {
      RawAnswer(
        head: outcome.output.lowercased(),
        body: Array(FileManager.default.contents(atPath: folder.path + "/body") ?? Data()))
    }
  }

  /// Creates an object from JSON.
  @discardableResult
  func post(_ target: String, _ json: String, _ options: String = "") async throws -> RawAnswer {
    let answer = try await ask(target, "-H 'Content-Type: application/json' -d '\(json)' \(options)")
    guard answer.status == 201 else { throw FixtureError("\(target): \(answer.text)") }
    return answer
  }
}

import Foundation
import TestKit
import Testing

/// The web page in a real browser, against a real cluster. The cases are in `Tests/EndToEnd/Browser`.
@Suite(.needs("martlet")) struct BrowserTests {
  @Test("a person signs in, watches, reads, acts, and is refused", .needs("cluster", "chromium"))
  func everything() throws {
    let outcome = try Program(path: Peers.repository + "/Tests/EndToEnd/Browser/run.py").run(
      [try #require(Peers.martlet).path], seconds: 600)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}

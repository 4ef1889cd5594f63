import Foundation
import TestKit
import Testing

/// OpenID providers and webhooks, with real processes and a browser. The cases are in `Tests/EndToEnd/Access`.
@Suite(.needs("martlet", "openssl")) struct CompanyAccessTests {
  @Test(
    "people sign in at their provider, and webhooks decide and record",
    .needs("cluster", "python-clients", "chromium"))
  func everything() throws {
    let (python, martlet) = (try #require(Peers.python), try #require(Peers.martlet))
    let outcome = try python.run([Peers.repository + "/Tests/EndToEnd/Access/access.py", martlet.path], seconds: 600)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}

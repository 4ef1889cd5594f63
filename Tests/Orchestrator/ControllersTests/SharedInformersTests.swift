import KubeClient
import Logging
import Testing

@testable import Controllers

@Suite struct SharedInformersTests {
  @Test("A kind has one informer, from the first request on")
  func onRequest() throws {
    // Nothing runs, so nothing connects.
    let configuration = try Kubeconfig(
      text: """
        current-context: x
        contexts: [{name: x, context: {cluster: c, user: u}}]
        clusters: [{name: c, cluster: {server: "https://127.0.0.1:1"}}]
        users: [{name: u, user: {}}]
        """, directory: "")
    let context = ControllerContext(client: try APIClient(configuration, userAgent: "test"), log: Logger(label: "test"))
    #expect(context.informers.all.isEmpty)
    let (first, second) = (context.informer(.pods), context.informer(.pods))
    #expect(first === second)
    #expect(context.informers.all.map(\.type) == [.pods])
  }
}

import KubeAPI
import Linux
import PluginRPC
import Testing

@Suite("The errors of other programs keep their cause") struct ChildErrorTests {
  @Test(arguments: 1_021...1_024)
  func `a long message loses its middle`(limit: Int) {
    let text = "cannot add: " + String(repeating: "€", count: 3_000) + ": no space"
    for kept in [text.keepingEnds(within: limit), RPCError(.unknown, text).message] {
      #expect(kept.hasPrefix("cannot add: €") && kept.contains("€...€") && kept.hasSuffix("€: no space"))
    }
    #expect(text.keepingEnds(within: limit).utf8.count <= limit)
  }

  @Test func `a warning doesn't hide the error`() {
    let failure = #expect(throws: SystemProgram.Failure.self) {
      try SystemProgram("sh").run(["-c", "exec >&2; echo level=warning msg=old; echo no space; echo bye; exit 1"])
    }
    #expect(failure?.description == "no space")
  }
}

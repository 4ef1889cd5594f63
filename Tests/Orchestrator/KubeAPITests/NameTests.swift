import KubeAPI
import Testing

@Suite("Names")
struct NameTests {
  @Test("are labels with dots between them", arguments: ["a", "0", "a-b", "a--b", "a.b", "1.a-b.c"])
  func subdomains(name: String) {
    #expect(Names.subdomainProblems(name).isEmpty)
    #expect(Names.labelProblems(name) == (name.contains(".") ? ["must not contain dots"] : []))
  }

  @Test(
    "have no empty part, and no dash at a part's end",
    arguments: ["", ".", "-", "a.", ".a", "a..b", "-a", "a-", "a-.b", "a.-b", "A", "a_b", "ä"])
  func others(name: String) {
    #expect(Names.subdomainProblems(name).count == 1)
    #expect(Names.labelProblems(name).first?.hasPrefix("a lowercase RFC 1123 label") == true)
  }

  @Test func `the longest name with a dash appended is a valid prefix`() {
    let rules: [(Int, (String, Bool) -> [String])] = [
      (253, Names.subdomainProblems), (63, Names.labelProblems), (63, Names.serviceNameProblems),
    ]
    for (limit, problems) in rules {
      let name: String = String(repeating: "x", count: limit)
      let areValid: [Bool] = [name + "-", name + "x-", name + "x", "x-", "-", "Xx-"].map { problems($0, true).isEmpty }
      #expect(areValid == [true, false, false, true, false, false])
    }
  }
}

import Testing

@testable import Controllers

@Suite("The garbage collector's absent owners")
struct DepartedOwnersTests {
  private let owner = ["apps/v1", "ReplicaSet", "ns", "web", "1"]

  @Test("say nothing of a reference that differs in any part", arguments: 0..<5)
  func identity(part: Int) {
    let departed = DepartedOwners()
    var other = owner
    other[part] = "other"
    departed.noteAbsent(other)
    #expect(departed.isAbsent(other))
    #expect(!departed.isAbsent(owner))
  }

  @Test("are forgotten when there are too many")
  func bound() {
    let departed = DepartedOwners()
    departed.noteAbsent(owner)
    for number in 0..<10_000 { departed.noteAbsent([String(number)]) }
    #expect(!departed.isAbsent(owner))
    #expect(departed.isAbsent(["9999"]))
  }
}

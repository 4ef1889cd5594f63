import DNS
import Testing

@Suite struct PointerTests {
  /// An answer whose first record holds a chain of pointers, and whose second, an address, is named by the chain's end.
  private func answer(pointers: Int) -> [UInt8] {
    func number(_ value: Int) -> [UInt8] { [UInt8(value >> 8), UInt8(value & 0xFF)] }
    var bytes: [UInt8] = [0, 1, 0x80, 0, 0, 0, 0, 2, 0, 0, 0, 0]
    bytes += [0, 0, 16, 0, 1, 0, 0, 0, 0] + number(2 * (pointers - 1))
    var previous = 12
    for _ in 0..<pointers {
      let own = bytes.count
      bytes += number(0xC000 | previous)
      previous = own
    }
    return bytes + [0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 10, 0, 0, 1]
  }

  /// Otherwise each of a message's 5,000 names could take 8,000 jumps.
  @Test("A chain of pointers is followed only as far as the longest name needs")
  func chain() throws {
    #expect(try DomainNameMessage.addresses(in: answer(pointers: 128)) == [[10, 0, 0, 1]])
    let error = #expect(throws: DomainNameMessageError.self) {
      try DomainNameMessage.addresses(in: answer(pointers: 129))
    }
    #expect(error?.description == "a name has too many pointers")
  }
}

/// Reads the numbers and names of a message of the Domain Name System.
struct DomainNameReader {
  let bytes: [UInt8]
  var position = 0

  init(bytes: [UInt8]) { self.bytes = bytes }

  func failure(_ description: String) -> DomainNameMessageError {
    DomainNameMessageError(description: description, offset: position)
  }

  mutating func skip(_ count: Int) throws(DomainNameMessageError) {
    guard bytes.count - position >= count else { throw failure("the message is truncated") }
    position += count
  }

  mutating func number() throws(DomainNameMessageError) -> UInt16 {
    try skip(2)
    return UInt16(bytes[position - 2]) << 8 | UInt16(bytes[position - 1])
  }

  /// A name with dots between its labels, and none at its end.
  ///
  /// A name may end with a pointer to an earlier one. Only those that point before the name's own beginning
  /// are followed, so that each jump goes further back and there is an end. A chain of pointers to pointers adds no
  /// label, so the jumps are counted too.
  mutating func name() throws(DomainNameMessageError) -> String {
    var labels: [String] = []
    var total = 1
    var next = position
    var earliest = position
    var jumps = 0
    while true {
      guard next < bytes.count else { throw failure("a name is truncated") }
      let length = Int(bytes[next])
      switch length & 0xC0 {
      case 0x00:
        if length == 0 {
          if jumps == 0 { position = next + 1 }
          return labels.joined(separator: ".")
        }
        total += length + 1
        guard total <= DomainNameMessage.longestName else { throw failure("a name is too long") }
        guard next + 1 + length <= bytes.count else { throw failure("a name is truncated") }
        let label = bytes[(next + 1)..<(next + 1 + length)]
        // What isn't a host's name becomes no part of a URL.
        guard label.allSatisfy({ (0x21...0x7E).contains($0) && $0 != 0x2E && $0 != 0x2F }) else {
          throw failure("a name has a character that is invalid in a host name")
        }
        labels.append(String(decoding: label, as: UTF8.self))
        next += 1 + length
      case 0xC0:
        guard next + 1 < bytes.count else { throw failure("a name is truncated") }
        let target = (length & 0x3F) << 8 | Int(bytes[next + 1])
        guard target < earliest, target >= DomainNameMessage.headerBytes else {
          throw failure("a name points forward, or at the header")
        }
        if jumps == 0 { position = next + 2 }
        jumps += 1
        guard jumps <= DomainNameMessage.mostPointers else { throw failure("a name has too many pointers") }
        earliest = target
        next = target
      default: throw failure("a label of an unknown kind")
      }
    }
  }
}

/// Why bytes are no answer of a name server.
public struct DomainNameMessageError: Error, Sendable, CustomStringConvertible {
  public var description: String
  /// Where in the message it was noticed, in bytes.
  public var offset: Int
}

/// Reads answers of the Domain Name System. Source: RFC 1035, section 4.
///
/// They come from the network: whatever they are, reading ends, without a trap and in time that is linear in their
/// length times the longest name's.
public enum DomainNameMessage {
  static let headerBytes = 12
  /// Of a name, with the lengths of its labels. Source: RFC 1035, section 2.3.4.
  static let longestName = 255
  /// Pointers in one name: one for each label of the longest name, and one for its end.
  static let mostPointers = 128

  /// The SRV records among the answers, in the order of the message.
  ///
  /// - Throws: `DomainNameMessageError` for what is no answer, or breaks off.
  public static func serviceRecords(in message: [UInt8]) throws(DomainNameMessageError) -> [ServiceRecord] {
    var records: [ServiceRecord] = []
    try eachRecord(of: message) { reader, type, length throws(DomainNameMessageError) in
      guard type == 33 else { return }
      let end = reader.position + length
      let record = ServiceRecord(
        priority: try reader.number(), weight: try reader.number(), port: try reader.number(),
        target: try reader.name())
      guard reader.position == end else { throw reader.failure("an SRV record has the wrong length") }
      // The root as a target says that there is decidedly no such service.
      if !record.target.isEmpty { records.append(record) }
    }
    return records
  }

  /// Calls `body` at the content of each of the answers that are of the Internet.
  private static func eachRecord(
    of message: [UInt8],
    _ body: (
      inout DomainNameReader, _ type: UInt16, _ length: Int
    ) throws(DomainNameMessageError) -> Void
  ) throws(DomainNameMessageError) {
    var reader = DomainNameReader(bytes: message)
    try reader.skip(2)
    let flags = try reader.number()
    guard flags & 0x8000 != 0 else { throw reader.failure("the message is a query, not a response") }
    guard flags & 0x000F == 0 else { throw reader.failure("the server failed with code \(flags & 0x000F)") }
    let questions = try reader.number()
    let answers = try reader.number()
    try reader.skip(4)
    for _ in 0..<questions {
      _ = try reader.name()
      try reader.skip(4)
    }
    for _ in 0..<answers {
      _ = try reader.name()
      let type = try reader.number()
      let `class` = try reader.number()
      try reader.skip(4)
      let length = Int(try reader.number())
      let end = reader.position + length
      guard end <= message.count else { throw reader.failure("a record is truncated") }
      if `class` == 1 { try body(&reader, type, length) }
      reader.position = end
    }
  }

  /// The addresses among the answers, whatever name they are of: 4 bytes each, or 16.
  ///
  /// - Throws: `DomainNameMessageError` for what is no answer, or breaks off.
  public static func addresses(in message: [UInt8]) throws(DomainNameMessageError) -> [[UInt8]] {
    var addresses: [[UInt8]] = []
    try eachRecord(of: message) { reader, type, length throws(DomainNameMessageError) in
      let isAddress = (type == 1 && length == 4) || (type == 28 && length == 16)
      if isAddress { addresses.append(Array(reader.bytes[reader.position..<(reader.position + length)])) }
    }
    return addresses
  }
}

/// A question to a name server, with what its answer must repeat. Source: RFC 1035, section 4.
public struct DomainNameQuery: Sendable {
  /// What records are asked for.
  public struct RecordType: RawRepresentable, Hashable, Sendable {
    public var rawValue: UInt16
    public init(rawValue: UInt16) { self.rawValue = rawValue }

    public static let address = RecordType(rawValue: 1)
    public static let alias = RecordType(rawValue: 5)
    public static let zone = RecordType(rawValue: 6)
    public static let pointer = RecordType(rawValue: 12)
    public static let text = RecordType(rawValue: 16)
    public static let longAddress = RecordType(rawValue: 28)
    public static let service = RecordType(rawValue: 33)
    static let options = RecordType(rawValue: 41)
    public static let any = RecordType(rawValue: 255)
  }

  /// How an answer came out.
  public enum Outcome: UInt8, Sendable {
    case found = 0
    case failed = 2
    case noSuchName = 3
  }

  /// Bytes of an answer over UDP, for a client that names no size. Source: RFC 1035, section 4.2.1.
  private static let plainDatagram = 512
  /// And the most for one that does. Source: RFC 6891, section 6.2.5.
  private static let largestDatagram = 4_096

  /// The name, in lower case, with dots between its labels and none at its end.
  public let name: String
  public let type: RecordType
  private let id: UInt16
  /// The flags of the question that come back: its opcode, and whether it may be passed on.
  private let flags: UInt16
  /// As it came, in the client's own spelling.
  private let question: ArraySlice<UInt8>
  /// What the client's OPT record says (EDNS); nil without one.
  private let options: (datagram: Int, version: UInt16)?

  /// How long an answer over UDP may be.
  public var datagramLimit: Int { min(max(options?.datagram ?? 0, Self.plainDatagram), Self.largestDatagram) }

  /// - Throws: `DomainNameMessageError` for anything but one question about the Internet.
  public init(_ message: [UInt8]) throws(DomainNameMessageError) {
    var reader = DomainNameReader(bytes: message)
    id = try reader.number()
    flags = try reader.number()
    guard flags & 0xF800 == 0 else { throw reader.failure("the message is not a query") }
    guard try reader.number() == 1 else { throw reader.failure("there must be one question") }
    let records = Int(try reader.number()) + Int(try reader.number()) + Int(try reader.number())
    name = try reader.name().lowercased()
    type = RecordType(rawValue: try reader.number())
    guard try reader.number() == 1 else { throw reader.failure("the query class is not IN") }
    question = message[DomainNameMessage.headerBytes..<reader.position]
    options = try? Self.options(among: records, &reader)
  }

  private static func options(
    among records: Int, _ reader: inout DomainNameReader
  ) throws(DomainNameMessageError) -> (datagram: Int, version: UInt16)? {
    for _ in 0..<records {
      _ = try reader.name()
      let (type, size, version) = (try reader.number(), try reader.number(), try reader.number() & 0xFF)
      try reader.skip(2)
      try reader.skip(Int(try reader.number()))
      if type == RecordType.options.rawValue { return (Int(size), version) }
    }
    return nil
  }

  /// The response to a message that `init` rejects: NOTIMP for another opcode, REFUSED for another class, else FORMERR.
  /// It is never longer than the message.
  ///
  /// - Returns: nil for a response, which could start a loop between servers, and for less than a header.
  public static func rejection(of message: [UInt8]) -> [UInt8]? {
    guard message.count >= DomainNameMessage.headerBytes, message[2] & 0x80 == 0 else { return nil }
    var reader = DomainNameReader(bytes: message)
    reader.position = DomainNameMessage.headerBytes
    let hasQuestion = message[4...5] == [0, 1] && (try? reader.name()) != nil && (try? reader.skip(4)) != nil
    let code: UInt8 = message[2] & 0x78 != 0 ? 4 : hasQuestion ? 5 : 1
    let flags: UInt8 = 0x80 | message[2] & 0x79
    let header: [UInt8] = [message[0], message[1], flags, code, 0, hasQuestion ? 1 : 0, 0, 0, 0, 0, 0, 0]
    return hasQuestion ? header + message[DomainNameMessage.headerBytes..<reader.position] : header
  }

  /// The bytes of a question about a name, for another server.
  public static func question(_ name: String, _ type: RecordType) -> [UInt8] {
    var bytes: [UInt8] = []
    for number: UInt16 in [.random(in: 0...0xFFFF), 0x0100, 1, 0, 0, 0] {
      bytes += DomainNameRecord.number(number)
    }
    return bytes + DomainNameRecord.labels(name) + DomainNameRecord.number(type.rawValue) + [0, 1]
  }

  /// The bytes of an answer.
  ///
  /// - Parameters:
  ///   - records: those that don't fit into `limit` are left out, and the answer says so: the client then asks
  ///     again over TCP.
  ///   - authority: the zone's record, where there is nothing to tell.
  ///   - additional: what the client would ask for next. It is left out silently where it doesn't fit.
  public func answer(
    _ records: [DomainNameRecord], _ outcome: Outcome = .found, authority: [DomainNameRecord] = [],
    additional: [DomainNameRecord] = [], limit: Int = 65_535
  ) -> [UInt8] {
    // Only version 0 of EDNS is known. The code BADVERS, 16, has its upper bits in the OPT record.
    let isKnownVersion = options?.version ?? 0 == 0
    var ownOptions: [UInt8] = []
    if options != nil {
      let numbers = [RecordType.options.rawValue, UInt16(Self.largestDatagram), isKnownVersion ? 0 : 0x0100, 0, 0]
      ownOptions = [0] + numbers.flatMap(DomainNameRecord.number)
    }
    let room = limit - DomainNameMessage.headerBytes - question.count - ownOptions.count
    var body: [UInt8] = []
    var counts: [UInt16] = [0, 0, options == nil ? 0 : 1]
    var isCut = false
    sections: for (section, records) in [records, authority, additional].enumerated() where isKnownVersion {
      for record in records {
        let bytes = record.bytes(question: name)
        guard body.count + bytes.count <= room else {
          isCut = section == 0
          break sections
        }
        body += bytes
        counts[section] += 1
      }
    }
    // An answer, by who has authority here, and who also passes questions on.
    var flags: UInt16 = 0x8480 | UInt16(isKnownVersion ? outcome.rawValue : 0)
    flags |= self.flags & 0x0100
    if isCut { flags |= 0x0200 }
    var answer = ([id, flags, 1] + counts).flatMap(DomainNameRecord.number)
    answer += question
    return answer + body + ownOptions
  }
}

/// A record that a name server answers with.
public struct DomainNameRecord: Sendable, Hashable {
  public enum Content: Sendable, Hashable {
    /// 4 bytes, or 16.
    case address([UInt8])
    case alias(String)
    case pointer(String)
    case service(ServiceRecord)
    /// At most 255 bytes.
    case text(String)
    /// SOA. Clients remember that a name is missing for as long as this record may be kept.
    case zone(server: String, contact: String)
  }

  /// The name that it is about, without a dot at its end.
  public var name: String
  public var content: Content
  /// How long it may be kept.
  public var seconds: UInt32

  public init(name: String, _ content: Content, seconds: UInt32) {
    self.name = name
    self.content = content
    self.seconds = seconds
  }

  static func number(_ number: UInt16) -> [UInt8] { [UInt8(number >> 8), UInt8(number & 0xFF)] }
  static func longNumber(_ long: UInt32) -> [UInt8] { number(UInt16(long >> 16)) + number(UInt16(long & 0xFFFF)) }

  /// A name as the wire has it: each part with its length before it.
  static func labels(_ name: String) -> [UInt8] {
    var bytes: [UInt8] = []
    for label in name.split(separator: ".") {
      bytes.append(UInt8(truncatingIfNeeded: label.utf8.count))
      bytes += label.utf8
    }
    return bytes + [0]
  }

  /// - Parameter question: the name that stands at the answer's beginning, and is only pointed at.
  func bytes(question: String) -> [UInt8] {
    let type: DomainNameQuery.RecordType
    let data: [UInt8]
    switch content {
    case .address(let address):
      type = address.count == 4 ? .address : .longAddress
      data = address
    case .alias(let target):
      type = .alias
      data = Self.labels(target)
    case .pointer(let target):
      type = .pointer
      data = Self.labels(target)
    case .service(let record):
      type = .service
      data =
        Self.number(record.priority) + Self.number(record.weight) + Self.number(record.port)
        + Self.labels(record.target)
    case .text(let text):
      type = .text
      data = [UInt8(clamping: text.utf8.count)] + text.utf8.prefix(255)
    case .zone(let server, let contact):
      type = .zone
      // Serial, refresh, retry and expiry are for secondary servers, of which there are none.
      let times: [UInt32] = [1, 7_200, 1_800, 86_400, seconds]
      data = Self.labels(server) + Self.labels(contact) + times.flatMap(Self.longNumber)
    }
    var bytes = name == question ? [0xC0, UInt8(DomainNameMessage.headerBytes)] : Self.labels(name)
    bytes += Self.number(type.rawValue) + [0, 1]
    bytes += Self.longNumber(seconds)
    return bytes + Self.number(UInt16(data.count)) + data
  }
}

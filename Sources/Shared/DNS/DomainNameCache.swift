/// Responses of other name servers, for as long as their TTLs allow. Source: RFC 1035, section 7.4; RFC 2308.
///
/// The key is the whole query but for its id, so a response reaches only clients that asked with the same flags and
/// EDNS options. When the newer of two generations is full, the older one is dropped.
public struct DomainNameCache: Sendable {
  enum Limits {
    /// The maximum time to cache a response, as in the configuration that kubeadm gives CoreDNS.
    static let seconds: UInt32 = 30
    /// Entries in each generation, and bytes of one query with its response: 16 MiB in all.
    static let generation: Int = 4_096
    static let entryBytes: Int = 2_048
  }

  private struct Entry {
    var response: [UInt8]
    /// The byte offsets of the TTL fields in `response`.
    var offsets: [Int]
    var expiry: Duration
  }

  private var newer: [ArraySlice<UInt8>: Entry] = [:]
  private var older: [ArraySlice<UInt8>: Entry] = [:]

  public init() {}

  /// The response with the query's id, and with the remaining time as its TTLs. `now` is on any monotonic clock.
  public func response(to query: [UInt8], now: Duration) -> [UInt8]? {
    let key = query.dropFirst(2)
    guard let entry = newer[key] ?? older[key], now < entry.expiry else { return nil }
    var response = Array(query.prefix(2) + entry.response.dropFirst(2))
    let left = DomainNameRecord.longNumber(UInt32(clamping: (entry.expiry - now).components.seconds))
    for offset in entry.offsets { response.replaceSubrange(offset..<offset + 4, with: left) }
    return response
  }

  /// Ignores failures, truncated and malformed responses, and responses to another question.
  public mutating func add(_ response: [UInt8], to query: [UInt8], now: Duration) {
    guard query.count + response.count <= Limits.entryBytes,
      let (seconds, offsets) = try? Self.lifetime(of: response, to: query), seconds > 0
    else { return }
    if newer.count >= Limits.generation { (older, newer) = (newer, [:]) }
    newer[query.dropFirst(2)] = Entry(response: response, offsets: offsets, expiry: now + .seconds(seconds))
  }

  private static func lifetime(
    of response: [UInt8], to query: [UInt8]
  ) throws(DomainNameMessageError) -> (seconds: UInt32, offsets: [Int])? {
    var reader = DomainNameReader(bytes: response)
    try reader.skip(2)
    // The mask keeps the QR, opcode, TC and RCODE bits.
    let flags = try reader.number() & 0xFA0F
    let isMissing = flags == 0x8003
    guard flags == 0x8000 || isMissing, try reader.number() == 1 else { return nil }
    let answers = Int(try reader.number())
    let records = answers + Int(try reader.number()) + Int(try reader.number())
    _ = try reader.name()
    try reader.skip(4)
    let header = DomainNameMessage.headerBytes
    guard query.dropFirst(header).starts(with: response[header..<reader.position]) else { return nil }
    var (seconds, offsets, hasZone): (UInt32, [Int], Bool) = (Limits.seconds, [], false)
    func shorten(toTTLAt offset: Int) {
      let time: UInt32 = response[offset..<offset + 4].reduce(0) { $0 << 8 | UInt32($1) }
      // With its highest bit set a TTL means zero. Source: RFC 2181, section 8.
      seconds = min(seconds, time >> 31 == 0 ? time : 0)
    }
    for _ in 0..<records {
      _ = try reader.name()
      let type = DomainNameQuery.RecordType(rawValue: try reader.number())
      let offset = reader.position + 2
      try reader.skip(6)
      try reader.skip(Int(try reader.number()))
      // EDNS has its flags in the place of the TTL.
      if type == .options { continue }
      offsets.append(offset)
      shorten(toTTLAt: offset)
      guard type == .zone else { continue }
      hasZone = true
      // An SOA record ends with the TTL of negative responses.
      shorten(toTTLAt: reader.position - 4)
    }
    return hasZone || answers > 0 && !isMissing ? (seconds, offsets) : nil
  }
}

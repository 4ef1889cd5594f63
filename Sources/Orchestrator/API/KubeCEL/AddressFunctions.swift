import CEL
import KubeAPI
import Primitives

private struct AddressDatum: HostDatum {
  static let name = "net.IP"

  let number: UInt128
  let isV6: Bool

  /// - Throws: for what is no address; and one of IPv4 written as one of IPv6 isn't taken for one.
  init(_ text: String) throws(EvaluationError) {
    guard let address = IPAddress(text) else {
      throw EvaluationError(
        "IP Address \(quoted(text)) parse error during conversion from string: "
          + "ParseAddr(\(quoted(text))): unable to parse IP")
    }
    if address.isV6, address.number >> 32 == 0xffff {
      throw EvaluationError("IPv4-mapped IPv6 address \(quoted(text)) is not allowed")
    }
    self.init(address.number, isV6: address.isV6)
  }

  init(_ number: UInt128, isV6: Bool) {
    self.number = number
    self.isV6 = isV6
  }

  var text: String { IPAddress.text(number, isV6: isV6) }

  func isEqual(to other: any HostDatum) -> Bool {
    (other as? AddressDatum).map { $0.number == number && $0.isV6 == isV6 } ?? false
  }

  /// Whether the first bits are those of a block of IPv4 or IPv6.
  func isIn(v4: (UInt128, bits: Int), v6: (UInt128, bits: Int)) -> Bool {
    isV6 ? number >> UInt128(128 - v6.bits) == v6.0 : number >> UInt128(32 - v4.bits) == v4.0
  }

  var isUnspecified: Bool { number == 0 }
  var isLoopback: Bool { isIn(v4: (127, 8), v6: (1, 128)) }
  var isLinkLocalMulticast: Bool { isIn(v4: (0xe0_0000, 24), v6: (0xff02, 16)) }
  var isLinkLocalUnicast: Bool { isIn(v4: (0xa9fe, 16), v6: (0x3fa, 10)) }
  private var isMulticast: Bool { isIn(v4: (0xe, 4), v6: (0xff, 8)) }
  var isGlobalUnicast: Bool {
    let isBroadcast = !isV6 && number == 0xffff_ffff
    return !isUnspecified && !isBroadcast && !isLoopback && !isMulticast && !isLinkLocalUnicast
  }
}

private struct AddressRangeDatum: HostDatum {
  static let name = "net.CIDR"

  let block: CIDR

  init(_ text: String) throws(EvaluationError) {
    // Stricter than others: no zeros before the length, and no address of IPv4 written as one of IPv6.
    guard let block = CIDR(text), text.hasSuffix("/\(block.prefixLength)"),
      !block.isV6 || block.address.number >> 32 != 0xffff
    else {
      throw EvaluationError(
        "network address parse error during conversion from string: netip.ParsePrefix(\(quoted(text))): invalid CIDR")
    }
    self.init(block)
  }

  init(_ block: CIDR) { self.block = block }

  var address: AddressDatum { AddressDatum(block.address.number, isV6: block.isV6) }

  func contains(_ other: AddressDatum) -> Bool { block.contains(IPAddress(other.number, isV6: other.isV6)) }

  func isEqual(to other: any HostDatum) -> Bool { (other as? AddressRangeDatum)?.block == block }
}

extension FunctionTable {
  private static let address = DataType.host(AddressDatum.name)
  private static let range = DataType.host(AddressRangeDatum.name)

  /// Source: Kubernetes, "Kubernetes IP address library".
  static let addresses: [Function] = {
    func question(_ name: String, _ answer: @escaping @Sendable (AddressDatum) -> Bool) -> Function {
      Function(name, of: address, gives: .bool) { (arguments, _) throws(EvaluationError) in
        .bool(answer(try arguments.host(0)))
      }
    }
    return [
      Function("ip", .string, gives: address, cost: .reading(1)) {
        (arguments, _) throws(EvaluationError) in
        .host(try AddressDatum(arguments.text(0)))
      },
      Function("isIP", .string, gives: .bool, cost: .reading(1)) { arguments, _ in
        .bool((try? AddressDatum(arguments.text(0))) != nil)
      },
      Function("ip.isCanonical", .string, gives: .bool, cost: .reading(2)) {
        (arguments, _) throws(EvaluationError) in
        .bool(try AddressDatum(arguments.text(0)).text == arguments.text(0))
      },
      Function("string", address, gives: .string) { (arguments, _) throws(EvaluationError) in
        .string(try arguments.host(0, AddressDatum.self).text)
      },
      Function("family", of: address, gives: .int) { (arguments, _) throws(EvaluationError) in
        .int(try arguments.host(0, AddressDatum.self).isV6 ? 6 : 4)
      },
      question("isUnspecified") { $0.isUnspecified },
      question("isLoopback") { $0.isLoopback },
      question("isLinkLocalMulticast") { $0.isLinkLocalMulticast },
      question("isLinkLocalUnicast") { $0.isLinkLocalUnicast },
      question("isGlobalUnicast") { $0.isGlobalUnicast },
    ]
  }()

  /// Source: Kubernetes, "Kubernetes CIDR library".
  static let addressRanges: [Function] = [
    Function("cidr", .string, gives: range, cost: .reading(1)) {
      (arguments, _) throws(EvaluationError) in
      .host(try AddressRangeDatum(arguments.text(0)))
    },
    Function("isCIDR", .string, gives: .bool, cost: .reading(1)) { arguments, _ in
      .bool((try? AddressRangeDatum(arguments.text(0))) != nil)
    },
    Function("string", range, gives: .string) { (arguments, _) throws(EvaluationError) in
      let range: AddressRangeDatum = try arguments.host(0)
      return .string(range.block.description)
    },
    Function("ip", of: range, gives: address) { (arguments, _) throws(EvaluationError) in
      .host(try arguments.host(0, AddressRangeDatum.self).address)
    },
    Function("masked", of: range, gives: range) { (arguments, _) throws(EvaluationError) in
      .host(AddressRangeDatum(try arguments.host(0, AddressRangeDatum.self).block.masked))
    },
    Function("prefixLength", of: range, gives: .int) { (arguments, _) throws(EvaluationError) in
      .int(Int64(try arguments.host(0, AddressRangeDatum.self).block.prefixLength))
    },
    Function("containsIP", of: range, address, gives: .bool) {
      (arguments, _) throws(EvaluationError) in
      .bool(
        try arguments.host(0, AddressRangeDatum.self).contains(arguments.host(1, AddressDatum.self))
      )
    },
    Function("containsIP", of: range, .string, gives: .bool) {
      (arguments, _) throws(EvaluationError) in
      let wanted = try AddressDatum(arguments.text(1))
      return .bool(try arguments.host(0, AddressRangeDatum.self).contains(wanted))
    },
    Function("containsCIDR", of: range, range, gives: .bool) {
      (arguments, _) throws(EvaluationError) in
      let wanted: AddressRangeDatum = try arguments.host(1)
      return .bool(try arguments.host(0, AddressRangeDatum.self).block.contains(wanted.block))
    },
    Function("containsCIDR", of: range, .string, gives: .bool) {
      (arguments, _) throws(EvaluationError) in
      let wanted = try AddressRangeDatum(arguments.text(1))
      return .bool(try arguments.host(0, AddressRangeDatum.self).block.contains(wanted.block))
    },
  ]
}

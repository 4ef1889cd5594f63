/// Floating point numbers as Go writes them.
enum DecimalText {
  /// The fewest digits that read back as the number: `%g`.
  static func shortest(_ value: Double) -> String {
    if let text = unordinary(value) { return text }
    let (digits, exponent) = digits(of: value)
    let sign = value.sign == .minus ? "-" : ""
    if exponent < -4 || exponent >= 6 {
      let rest = digits.dropFirst()
      return sign + digits.prefix(1) + (rest.isEmpty ? "" : "." + rest) + "e" + power(exponent)
    }
    if exponent < 0 { return sign + "0." + String(repeating: "0", count: -exponent - 1) + digits }
    let whole = digits.prefix(exponent + 1)
    let zeros = String(repeating: "0", count: exponent + 1 - whole.count)
    let fraction = digits.dropFirst(exponent + 1)
    return sign + whole + zeros + (fraction.isEmpty ? "" : "." + fraction)
  }

  /// At least two digits, with a sign.
  private static func power(_ exponent: Int) -> String {
    let digits = String(abs(exponent))
    return (exponent < 0 ? "-" : "+") + (digits.count < 2 ? "0" : "") + digits
  }

  /// What isn't a finite number.
  static func unordinary(_ value: Double) -> String? {
    value.isNaN ? "NaN" : value.isInfinite ? (value < 0 ? "-Inf" : "+Inf") : nil
  }

  /// The significant digits and the power of ten of the first one.
  private static func digits(of value: Double) -> (digits: String, exponent: Int) {
    if value == 0 { return ("0", 0) }
    let parts = value.magnitude.description.split(separator: "e")
    let halves = parts[0].split(separator: ".")
    let fraction = halves.count > 1 && halves[1] != "0" ? String(halves[1]) : ""
    let all = halves[0] + fraction
    let zeros = all.prefix { $0 == "0" }.count
    var digits = String(all.dropFirst(zeros))
    while digits.count > 1, digits.last == "0" { digits.removeLast() }
    let power = parts.count > 1 ? Int(parts[1]) ?? 0 : 0
    return (digits, halves[0].count - 1 - zeros + power)
  }

  // MARK: Fixed places

  /// With so many decimal places, rounded from the exact value: `%.2f`.
  static func fixed(_ value: Double, places: Int) -> String {
    if let text = unordinary(value) { return text }
    let whole = value.magnitude.rounded(.down)
    var (fraction, digits) = (BinaryFraction(value.magnitude - whole), [UInt8]())
    for _ in 0..<places { digits.append(fraction.nextDigit()) }
    var number = wholeDigits(whole) + digits
    if fraction.roundsUp(after: number.last ?? 0) { increment(&number) }
    let text = String(decoding: number.map { $0 + UInt8(ascii: "0") }, as: UTF8.self)
    let sign = value.sign == .minus ? "-" : ""
    return sign + text.dropLast(places) + (places == 0 ? "" : "." + text.suffix(places))
  }

  private static func increment(_ digits: inout [UInt8]) {
    for index in digits.indices.reversed() {
      if digits[index] < 9 {
        digits[index] += 1
        return
      }
      digits[index] = 0
    }
    digits.insert(1, at: 0)
  }

  /// All digits of a whole number, however large.
  private static func wholeDigits(_ value: Double) -> [UInt8] {
    if let number = UInt64(exactly: value) {
      return String(number).utf8.map { $0 - UInt8(ascii: "0") }
    }
    // Its significand, doubled as often as its exponent says; least digit first.
    var digits = Array(wholeDigits(value.significand * 0x1p52).reversed())
    for _ in 0..<(value.exponent - 52) {
      var carry: UInt8 = 0
      for index in digits.indices {
        let sum = digits[index] * 2 + carry
        (digits[index], carry) = (sum % 10, sum / 10)
      }
      if carry > 0 { digits.append(carry) }
    }
    return digits.reversed()
  }

  /// A number below one, which gives its decimal digits one by one.
  private struct BinaryFraction {
    /// Each less than 2^32, the most significant first.
    private var limbs: [UInt64] = []

    init(_ value: Double) {
      var rest = value
      while rest > 0 {
        let scaled = rest * 0x1p32
        limbs.append(UInt64(scaled))
        rest = scaled - scaled.rounded(.down)
      }
    }

    mutating func nextDigit() -> UInt8 {
      var carry: UInt64 = 0
      for index in limbs.indices.reversed() {
        let product = limbs[index] * 10 + carry
        (limbs[index], carry) = (product & 0xffff_ffff, product >> 32)
      }
      return UInt8(carry)
    }

    /// Halves go to the even digit.
    func roundsUp(after digit: UInt8) -> Bool {
      guard let first = limbs.first, first >= 0x8000_0000 else { return false }
      let isHalf = first == 0x8000_0000 && limbs.dropFirst().allSatisfy { $0 == 0 }
      return !isHalf || digit % 2 == 1
    }
  }

  // MARK: Scientific

  /// With six decimal places, as people write it: `2.718280×10⁰⁰`.
  static func scientific(_ value: Double) -> String {
    if let text = unordinary(value) { return text }
    var (digits, exponent) = digits(of: value)
    var significand = digits.utf8.prefix(7).map { $0 - UInt8(ascii: "0") }
    significand += Array(repeating: 0, count: 7 - significand.count)
    if let next = digits.utf8.dropFirst(7).first, next >= UInt8(ascii: "5") {
      increment(&significand)
      if significand.count > 7 { (significand, exponent) = (significand.dropLast(), exponent + 1) }
    }
    digits = String(decoding: significand.map { $0 + UInt8(ascii: "0") }, as: UTF8.self)
    let raised = power(exponent).dropFirst().map { superscripts[Int(String($0)) ?? 0] }
    return (value.sign == .minus ? "-" : "") + digits.prefix(1) + "." + digits.dropFirst()
      + "×10" + (exponent < 0 ? "⁻" : "") + raised.joined()
  }

  private static let superscripts = ["⁰", "¹", "²", "³", "⁴", "⁵", "⁶", "⁷", "⁸", "⁹"]

  /// A comma after each thousand of the whole part.
  static func grouped(_ text: String) -> String {
    let sign = text.prefix { $0 == "-" }
    let whole = text.dropFirst(sign.count).prefix { $0.isNumber }
    var groups: [Substring] = []
    var rest = whole
    while rest.count > 3 {
      groups.insert(rest.suffix(3), at: 0)
      rest = rest.dropLast(3)
    }
    groups.insert(rest, at: 0)
    return "\(sign)\(groups.joined(separator: ","))\(text[whole.endIndex...])"
  }
}

/// NaCl's `crypto_secretbox`: the stream cipher XSalsa20, authenticated by Poly1305.
///
/// swift-crypto has no XSalsa20 and offers Poly1305 only inside of ChaChaPoly. libsodium has both, but every machine
/// would need it to start the program at all, for a provider that few choose. No branch and no index here depends on a
/// key or a message. Sources: Bernstein, "Salsa20 specification" and "Extending the Salsa20 nonce"; RFC 8439, 2.5.
enum SecretBox {
  static let keyBytes = 32
  static let nonceBytes = 24
  static let tagBytes = 16

  /// - Returns: the tag, then the encrypted message.
  static func seal(_ message: [UInt8], nonce: [UInt8], key: [UInt8]) -> [UInt8] {
    let stream = keyStream(count: 32 + message.count, nonce: nonce, key: key)
    let encrypted = zip(message, stream[32...]).map { $0 ^ $1 }
    return poly1305(encrypted[...], key: stream[..<32]) + encrypted
  }

  /// - Returns: nil where the box was not sealed with this key and nonce.
  static func open(_ box: ArraySlice<UInt8>, nonce: [UInt8], key: [UInt8]) -> [UInt8]? {
    guard box.count >= tagBytes else { return nil }
    let encrypted = box.dropFirst(tagBytes)
    let stream = keyStream(count: 32 + encrypted.count, nonce: nonce, key: key)
    var difference: UInt8 = 0
    for (own, given) in zip(poly1305(encrypted, key: stream[..<32]), box) { difference |= own ^ given }
    guard difference == 0 else { return nil }
    return zip(encrypted, stream[32...]).map { $0 ^ $1 }
  }

  // MARK: XSalsa20

  private static func keyStream(count: Int, nonce: [UInt8], key: [UInt8]) -> [UInt8] {
    precondition(key.count == keyBytes && nonce.count == nonceBytes)
    let nonceWords = words(nonce)
    // HSalsa20 derives a subkey from the key and the first 16 bytes of the nonce.
    let mixed = rounds(state(key: words(key), input: Array(nonceWords[..<4])))
    let subkey: [UInt32] = [0, 5, 10, 15, 6, 7, 8, 9].map { mixed[$0] }
    var input = state(key: subkey, input: [nonceWords[4], nonceWords[5], 0, 0])
    var stream: [UInt8] = []
    stream.reserveCapacity(count + 64)
    while stream.count < count {
      let block = rounds(input)
      for index in 0..<16 {
        withUnsafeBytes(of: (block[index] &+ input[index]).littleEndian) { stream.append(contentsOf: $0) }
      }
      // The low word of the counter is enough for 256 GiB.
      input[8] += 1
    }
    return stream
  }

  private static func words(_ bytes: [UInt8]) -> [UInt32] {
    stride(from: 0, to: bytes.count, by: 4).map { UInt32(littleEndian(bytes[$0..<$0 + 4])) }
  }

  private static func state(key: [UInt32], input: [UInt32]) -> [UInt32] {
    let constants = words(Array("expand 32-byte k".utf8))
    var state = [constants[0]]
    state += key[..<4]
    state.append(constants[1])
    state += input
    state.append(constants[2])
    state += key[4...]
    state.append(constants[3])
    return state
  }

  private static func rounds(_ input: [UInt32]) -> [UInt32] {
    var x = input
    func rotated(_ word: UInt32, _ bits: UInt32) -> UInt32 { (word &<< bits) | (word &>> (32 - bits)) }
    func quarter(_ a: Int, _ b: Int, _ c: Int, _ d: Int) {
      x[b] ^= rotated(x[a] &+ x[d], 7)
      x[c] ^= rotated(x[b] &+ x[a], 9)
      x[d] ^= rotated(x[c] &+ x[b], 13)
      x[a] ^= rotated(x[d] &+ x[c], 18)
    }
    for _ in 0..<10 {
      quarter(0, 4, 8, 12)
      quarter(5, 9, 13, 1)
      quarter(10, 14, 2, 6)
      quarter(15, 3, 7, 11)
      quarter(0, 1, 2, 3)
      quarter(5, 6, 7, 4)
      quarter(10, 11, 8, 9)
      quarter(15, 12, 13, 14)
    }
    return x
  }

  // MARK: Poly1305

  static func poly1305(_ message: ArraySlice<UInt8>, key: ArraySlice<UInt8>) -> [UInt8] {
    let r: UInt128 = littleEndian(key.prefix(16)) & 0x0FFF_FFFC_0FFF_FFFC_0FFF_FFFC_0FFF_FFFF
    let (r0, r1) = (low(r), r >> 64)
    // 2^130 is 5 in this field, and 4 divides r1: r1 * 2^128 is r1 * 5 / 4.
    let folded: UInt128 = r1 + (r1 >> 2)
    // The sum in three limbs of 64 bits; the third stays below 8.
    var (h0, h1, h2): (UInt128, UInt128, UInt128) = (0, 0, 0)
    var rest = message
    while !rest.isEmpty {
      let block = rest.prefix(16)
      rest = rest.dropFirst(16)
      var number = littleEndian(block)
      if block.count == 16 { h2 += 1 } else { number |= UInt128(1) << (8 * block.count) }
      h0 += low(number)
      h1 += (number >> 64) + (h0 >> 64)
      h2 += h1 >> 64
      (h0, h1) = (low(h0), low(h1))
      let d0: UInt128 = h0 * r0 + h1 * folded
      var d1: UInt128 = h0 * r1 + h1 * r0
      d1 += h2 * folded + (d0 >> 64)
      let d2: UInt128 = h2 * r0 + (d1 >> 64)
      h0 = low(d0) + (d2 >> 2) * 5
      h1 = low(d1) + (h0 >> 64)
      h2 = (d2 & 3) + (h1 >> 64)
      (h0, h1) = (low(h0), low(h1))
    }
    // The sum is below twice the prime 2^130 - 5. It has reached the prime if adding 5 carries into bit 130.
    let carry: UInt128 = (h1 + ((h0 + 5) >> 64)) >> 64
    let excess: UInt128 = (h2 + carry) >> 2
    let sum: UInt128 = (h0 | (h1 << 64)) &+ excess * 5
    let tag: UInt128 = sum &+ littleEndian(key.suffix(16))
    return (0..<16).map { (index: Int) in UInt8(truncatingIfNeeded: tag >> (8 * index)) }
  }

  private static func low(_ number: UInt128) -> UInt128 { number & UInt128(UInt64.max) }

  private static func littleEndian(_ bytes: ArraySlice<UInt8>) -> UInt128 {
    var number: UInt128 = 0
    for byte in bytes.reversed() { number = (number << 8) | UInt128(byte) }
    return number
  }
}

import CCrypt
import Crypto
import Dispatch
import Foundation
import KubeAPI
import Synchronization

/// The users of one version of a Secret for basic authentication.
///
/// Hashes are slow by intent, so one thread computes them all, and files take turns. A password that was right is
/// remembered as a keyed digest: a flood of wrong ones doesn't delay users who have signed in.
final class PasswordFile: Sendable {
  enum Limits {
    /// Checks of one file that wait for the thread.
    static let waiting: Int = 128
    static let passwordBytes: Int = 256
  }

  struct Login: Sendable {
    let user: String
    let password: [UInt8]

    /// Reads an `Authorization` header. Source: RFC 7617.
    init?(_ header: String?) {
      guard let words = header?.split(separator: " "), words.count == 2, words[0].lowercased() == "basic",
        let bytes = Base64.decode(String(words[1])), let colon = bytes.firstIndex(of: UInt8(ascii: ":")),
        !bytes.contains(0), bytes.count - colon - 1 <= Limits.passwordBytes
      else { return nil }
      (user, password) = (String(decoding: bytes[..<colon], as: UTF8.self), Array(bytes[(colon + 1)...]))
    }
  }

  private static let thread: DispatchQueue = DispatchQueue(label: "password hashes")
  private static let key: [UInt8] = (0..<32).map { _ in .random(in: 0...255) }

  let hashes: [String: String]
  /// By user.
  private let verified: Mutex<[String: SHA256Digest]> = Mutex([:])
  /// The queued password checks. The first one is in progress.
  private let waiting: Mutex<[(Login, CheckedContinuation<Bool?, Never>)]> = Mutex([])

  init(hashes: [String: String]) { self.hashes = hashes }

  /// The result, if it needs no slow hash.
  func knownResult(of login: Login) -> Bool? {
    guard hashes[login.user] != nil else { return false }
    return verified.withLock { $0[login.user] } == Self.digest(login.password) ? true : nil
  }

  /// Nil if too many checks are waiting.
  func verify(_ login: Login) async -> Bool? {
    await withCheckedContinuation { continuation in
      waiting.withLock { waiting in
        guard waiting.count < Limits.waiting else { return continuation.resume(returning: nil) }
        waiting.append((login, continuation))
        if waiting.count == 1 { Self.thread.async { self.verifyNext() } }
      }
    }
  }

  private func verifyNext() {
    let (login, continuation) = waiting.withLock { $0[0] }
    let isRight = knownResult(of: login) ?? Self.matches(login.password, hashes[login.user] ?? "")
    if isRight { verified.withLock { $0[login.user] = Self.digest(login.password) } }
    waiting.withLock { waiting in
      waiting.removeFirst()
      if !waiting.isEmpty { Self.thread.async { self.verifyNext() } }
    }
    continuation.resume(returning: isRight)
  }

  /// A keyed digest. The time taken to compare two digests reveals nothing about the original bytes.
  private static func digest(_ bytes: some Sequence<UInt8>) -> SHA256Digest { SHA256.hash(data: key + bytes) }

  private static func matches(_ password: [UInt8], _ hash: String) -> Bool {
    if hash.hasPrefix("{") {
      let rest = String(hash.drop { $0 != "}" }.dropFirst())
      if hash.hasPrefix("{PLAIN}") { return digest(password) == digest(rest.utf8) }
      let stored = Base64.decode(rest) ?? []
      return digest(Insecure.SHA1.hash(data: password + stored.dropFirst(20))) == digest(stored.prefix(20))
    }
    if hash.hasPrefix("$apr1$") {
      let salt = hash.utf8.dropFirst(6).prefix(8).prefix { $0 != UInt8(ascii: "$") }
      return digest(apacheMD5(password, salt: Array(salt))) == digest(hash.utf8)
    }
    var scratch = [UInt8](repeating: 0, count: MemoryLayout<crypt_data>.size)
    return scratch.withUnsafeMutableBytes { scratch in
      let result = ccrypt_rn(
        (password + [0]).map(CChar.init(truncatingIfNeeded:)), hash, scratch.baseAddress, Int32(scratch.count))
      return result.map { digest(String(cString: $0).utf8) == digest(hash.utf8) } ?? false
    }
  }

  /// The default of `htpasswd`: MD5-crypt with another prefix, which crypt(3) lacks.
  private static func apacheMD5(_ password: [UInt8], salt: [UInt8]) -> [UInt8] {
    func md5(_ parts: [UInt8]...) -> [UInt8] { Array(Insecure.MD5.hash(data: parts.reduce([], +))) }
    var text = Array("$apr1$".utf8) + salt
    let seed = md5(password, salt, password)
    let lengthBits: [UInt8] = (0..<Int.bitWidth - password.count.leadingZeroBitCount).map {
      password.count >> $0 & 1 == 1 ? 0 : password[0]
    }
    var sum = md5(password, text, password.indices.map { seed[$0 % 16] }, lengthBits)
    for round in 0..<1_000 {
      let (first, last) = round.isMultiple(of: 2) ? (sum, password) : (password, sum)
      sum = md5(first, round.isMultiple(of: 3) ? [] : salt, round.isMultiple(of: 7) ? [] : password, last)
    }
    let alphabet = Array("./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8)
    text.append(UInt8(ascii: "$"))
    for group in [[0, 6, 12], [1, 7, 13], [2, 8, 14], [3, 9, 15], [4, 10, 5], [11]] {
      let bits: Int = group.reduce(0) { $0 << 8 | Int(sum[$1]) }
      for index in 0...group.count { text.append(alphabet[bits >> (6 * index) & 63]) }
    }
    return text
  }
}

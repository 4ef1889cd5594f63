import ClusterPlan
import Crypto
import Foundation
import PKI
import RequestHandlers

/// Recognizes a file that a rotation has replaced, when somebody takes it from an earlier snapshot.
///
/// The digests of such files are further lines of `ca.former`, which all releases keep and pass on.
enum RetiredKeys {
  /// The lines that a step adds to `ca.former`.
  ///
  /// `renew` doesn't retire `sa.key`, because a machine of release 0.4 takes that step and keeps its file.
  static func lines(for step: RotationPlan.Step, from old: [String: String], to new: [String: String]) -> String {
    let retired: [String] = identities(in: old, tokenKeys: step != .renew).map(\.line)
    let current: [String] = identities(in: new, tokenKeys: true).map(\.line)
    return retired.filter { !current.contains($0) }.map { $0 + "\n" }.joined()
  }

  /// The name of a file among `files` that a rotation has replaced; nil if there is none.
  static func first(in files: [String: String]) -> String? {
    let lines: [Substring] = (files[CABundle.formerFile] ?? "").split(whereSeparator: \.isNewline)
    return identities(in: files, tokenKeys: true).first { lines.contains($0.line[...]) }?.name
  }

  private static func identities(in files: [String: String], tokenKeys: Bool) -> [(name: String, line: String)] {
    var texts: [(name: String, text: String?)] = ["admin.token", Administrator.generationFile].map { ($0, files[$0]) }
    if tokenKeys, let file = files[TokenKeyFile.name].map(TokenKeyFile.init) {
      // The file of an unfinished rotation has the current signer, but still trusts the one before.
      texts += [(TokenKeyFile.name, file.signer), (TokenKeyFile.name, file.trustsOthers ? file.text : nil)]
    }
    return texts.compactMap { name, text in
      guard let text else { return nil }
      let digest: Data = Data(SHA256.hash(data: Data(text.filter { !$0.isWhitespace }.utf8)))
      return (name, "\(name):\(digest.base64EncodedString())")
    }
  }
}

extension ClusterKeys {
  /// The name of a file that a rotation has replaced, and that would let in whom the rotation has locked out.
  public var retiredFile: String? { RetiredKeys.first(in: files) }
}

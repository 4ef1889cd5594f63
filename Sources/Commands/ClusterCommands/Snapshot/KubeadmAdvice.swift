import ClusterPlan
import PastObjects
import Primitives
import StoreMember
import Supervisor

/// Decides for each setting of a kubeadm cluster which flag keeps it, or why none does.
struct KubeadmAdvice {
  private(set) var warnings: [String] = []
  /// The flags that every start gets by itself.
  private(set) var kept: KubeadmFlags = KubeadmFlags()
  /// The words to add to `martlet up`. They restrict nothing.
  private(set) var words: [String] = []
  /// The names of the settings that Martlet can't enforce, and that may have restricted something.
  private(set) var losses: [String] = []

  init(_ settings: [KubeadmSetting] = []) {
    let refusals: [(flag: PartFlag, message: String)] = Self.refusals(of: settings.compactMap(Self.flag))
    for setting in settings {
      switch setting.fate {
      case .lost(let reason): lose(setting, reason, mayRestrict: setting.mayRestrict)
      case .upFlag(let name, let value):
        let text: String = "--\(name) \(value.shellWord)"
        warnings.append("to keep \(setting.origin), start with \(text)")
        words.merge([text], most: .max)
      case .partFlag(let part, let name, let value):
        let flag: PartFlag = PartFlag(part: part, name: name, value: value)
        if let message: String = refusals.first(where: { $0.flag == flag })?.message {
          let reason: String = message.hasPrefix("Unknown option") ? "Martlet has no such flag" : message
          lose(setting, reason, mayRestrict: setting.mayRestrict)
        } else if case .withoutEffect(let reason) = flag.meaning {
          lose(setting, reason, mayRestrict: false)
        } else if value.contains(where: \.isNewline) {
          lose(setting, "its value has several lines", mayRestrict: setting.mayRestrict)
        } else if !flag.arguments.isEmpty, !kept.flags.contains(flag) {
          kept.flags.append(flag)
        }
      }
    }
  }

  /// - Parameter accepted: the values of `--accept-loss`.
  func checkLosses(accepted: [String]) throws {
    let open: [String] = losses.filter { !accepted.flatMap(\.commaSeparated).contains($0) }
    guard !open.isEmpty else { return }
    throw StartFailure(
      "Martlet can't enforce these settings, so the cluster may allow more than before: \(open.joined(separator: ", ")). "
        + "Nothing was changed. To move without them, add --accept-loss \(open.joined(separator: ",").shellWord)")
  }

  /// A check skips the flags that belong with a refused one, so it is repeated until the rest passes.
  private static func refusals(of given: [PartFlag]) -> [(flag: PartFlag, message: String)] {
    let found: [(flag: PartFlag, message: String)] = ClusterShape.parts
      .flatMap { PartCheck(part: $0).refusals(of: given) }
      .compactMap { refusal in refusal.flag.map { ($0, refusal.message) } }
    guard !found.isEmpty else { return [] }
    return found + refusals(of: given.filter { flag in !found.contains { $0.flag == flag } })
  }

  private static func flag(_ setting: KubeadmSetting) -> PartFlag? {
    guard case .partFlag(let part, let name, let value) = setting.fate else { return nil }
    return PartFlag(part: part, name: name, value: value)
  }

  private mutating func lose(_ setting: KubeadmSetting, _ reason: String, mayRestrict: Bool) {
    warnings.append("\(setting.origin) doesn't carry over: \(reason)")
    if mayRestrict { losses.merge([setting.name], most: .max) }
  }
}

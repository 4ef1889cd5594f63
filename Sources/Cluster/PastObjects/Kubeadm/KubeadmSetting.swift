import KubeAPI

/// A setting of a kubeadm cluster that differs from the default, and that a restore doesn't carry over by itself.
public struct KubeadmSetting: Equatable, Sendable {
  public enum Fate: Equatable, Sendable {
    /// The flag of Kubernetes' component that means the same. Martlet's part may or may not have it.
    case partFlag(part: String, name: String, value: String)
    case upFlag(name: String, value: String)
    case lost(reason: String)
  }

  /// Where the administrator finds it, such as `KubeletConfiguration's maxPods`.
  public let origin: String
  /// The name of the field, of the flag without dashes, or of the admission plugin.
  public let name: String
  public let fate: Fate
  /// False only if the cluster is known to allow nothing more without the setting.
  public let mayRestrict: Bool

  public init(origin: String, name: String, fate: Fate, mayRestrict: Bool = true) {
    self.origin = origin
    self.name = name
    self.fate = fate
    self.mayRestrict = mayRestrict
  }

  /// The fields of a KubeletConfiguration as `FLAG=VALUE`.
  public static func flags(ofKubelet document: Value) -> [String] { KubeadmComponent.kubelet.flags(of: document) }
}

/// A field of a configuration, with its value as a flag would spell it.
struct ConfigurationLeaf {
  /// The names from the top, joined by dots.
  let path: String
  let text: String

  /// Lists every field that has a value, so that one which a later Kubernetes adds is named too.
  ///
  /// - Parameter maps: the fields whose keys are the user's, with the sign between key and value in their flags.
  static func all(in value: Value, maps: [String: String] = [:], at path: String = "") -> [ConfigurationLeaf] {
    guard value.object != nil, maps[path] == nil else {
      let text: String =
        value.object == nil
        ? (value.array ?? [value]).map(spelling).joined(separator: ",")
        : value.members.map { $0.key + (maps[path] ?? "=") + spelling($0.value) }.joined(separator: ",")
      // Go writes a duration that was never set as 0s.
      return ["", "0s"].contains(text) ? [] : [ConfigurationLeaf(path: path, text: text)]
    }
    return value.members.filter { !path.isEmpty || !["apiVersion", "kind"].contains($0.key) }.flatMap {
      all(in: $0.value, maps: maps, at: path.isEmpty ? $0.key : "\(path).\($0.key)")
    }
  }

  static func spelling(_ value: Value) -> String {
    value.isNull ? "" : value.string ?? String(decoding: value.json, as: UTF8.self)
  }
}

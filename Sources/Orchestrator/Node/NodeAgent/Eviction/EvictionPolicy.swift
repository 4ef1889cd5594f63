import KubeAPI
import Linux
import Primitives

/// A node resource that can run out. Source: Kubernetes, "Node-pressure Eviction", eviction signals.
enum EvictionSignal: String, Sendable, CaseIterable {
  // The cases are in order of urgency. Memory is first, because the kernel kills processes when it runs out.
  case memory = "memory.available"
  case nodeBytes = "nodefs.available"
  case imageBytes = "imagefs.available"
  case nodeInodes = "nodefs.inodesFree"
  case imageInodes = "imagefs.inodesFree"
  case processes = "pid.available"

  var pressure: Pressure {
    switch self {
    case .memory: .memory
    case .nodeBytes, .imageBytes, .nodeInodes, .imageInodes: .disk
    case .processes: .processes
    }
  }

  /// The resource's name in messages.
  var resource: String {
    switch self {
    case .memory: "memory"
    case .nodeBytes, .imageBytes: "ephemeral-storage"
    case .nodeInodes, .imageInodes: "inodes"
    case .processes: "pids"
    }
  }

  var isOfImages: Bool { self == .imageBytes || self == .imageInodes }

  /// Formats an amount of the resource for messages.
  func text(_ amount: Int64) -> String {
    ["inodes", "pids"].contains(resource) ? "\(amount)" : Quantity(amount / 1_024 * 1_024, format: .binary).description
  }
}

/// A condition of the node that says what it is short of.
enum Pressure: String, Sendable, CaseIterable {
  case memory = "MemoryPressure"
  case disk = "DiskPressure"
  case processes = "PIDPressure"

  /// kubelet's wording: the suffix of the reason in conditions and events, and the condition's message.
  func words(isOn: Bool) -> (reason: String, message: String) {
    switch (self, isOn) {
    case (.memory, true): ("HasInsufficientMemory", "kubelet has insufficient memory available")
    case (.memory, false): ("HasSufficientMemory", "kubelet has sufficient memory available")
    case (.disk, true): ("HasDiskPressure", "kubelet has disk pressure")
    case (.disk, false): ("HasNoDiskPressure", "kubelet has no disk pressure")
    case (.processes, true): ("HasInsufficientPID", "kubelet has insufficient PID available")
    case (.processes, false): ("HasSufficientPID", "kubelet has sufficient PID available")
    }
  }
}

/// When a node is under pressure: kubelet's flags `--eviction-…`.
public struct EvictionPolicy: Sendable {
  /// A quantity, or a share of the capacity.
  struct Amount: Sendable {
    /// As it was given.
    let text: String
    private var units: Int64 = 0
    private var percent: Double = 0

    init?(_ text: String) {
      self.text = text
      if text.hasSuffix("%") {
        guard let number = Double(text.dropLast()), (0...100).contains(number) else { return nil }
        // Both 0% and 100% switch a signal off, as in kubelet.
        percent = number == 100 ? 0 : number
      } else {
        guard let quantity = try? Quantity(text), !quantity.isNegative else { return nil }
        // Cap the amount so that the sum of two amounts can't overflow.
        units = min(quantity.value, 1 << 61)
      }
    }

    func of(_ capacity: Int64) -> Int64 { units + Int64(Double(min(capacity, 1 << 61)) * percent / 100) }
  }

  /// A flag that makes no sense.
  public struct Failure: Error, CustomStringConvertible {
    public let description: String
  }

  /// The default hard thresholds. The disk thresholds are k3s', because kubelet's 10% and 15% waste much of a large
  /// disk.
  public static let defaultHard =
    "memory.available<100Mi,nodefs.available<5%,imagefs.available<5%,nodefs.inodesFree<5%,imagefs.inodesFree<5%"

  var hard: [EvictionSignal: Amount] = [:]
  /// The soft thresholds. Each has an entry in `gracePeriods`.
  var soft: [EvictionSignal: Amount] = [:]
  var gracePeriods: [EvictionSignal: Duration] = [:]
  var minimumReclaim: [EvictionSignal: Amount] = [:]
  /// The maximum grace period of a pod evicted at a soft threshold, in seconds. If negative, the pod's own applies.
  public var maxPodGraceSeconds: Int64 = 0
  /// How long a condition stays after its threshold was last met.
  public var transitionPeriod: Duration = .seconds(300)

  /// The free bytes of the images' disk below which a threshold is met.
  public func imageThreshold(capacity: Int64, isNodeDisk: Bool) -> Int64 {
    let signals: [EvictionSignal] = isNodeDisk ? [.imageBytes, .nodeBytes] : [.imageBytes]
    return signals.flatMap { [hard[$0], soft[$0]] }.compactMap { $0?.of(capacity) }.max() ?? 0
  }

  /// No thresholds at all.
  public init() {}

  /// Reads the flags' lists, such as `nodefs.available<5%,memory.available<100Mi` and `nodefs.available=1m`.
  public init(hard: String, soft: String = "", gracePeriods: String = "", minimumReclaim: String = "") throws(Failure) {
    self.hard = try Self.read(hard, "--eviction-hard", like: "<5%") { Amount($0) }
    self.soft = try Self.read(soft, "--eviction-soft", like: "<10Gi") { Amount($0) }
    self.gracePeriods = try Self.read(gracePeriods, "--eviction-soft-grace-period", like: "=1m30s", GoDuration.parse)
    self.minimumReclaim = try Self.read(minimumReclaim, "--eviction-minimum-reclaim", like: "=500Mi") { Amount($0) }
    for signal in EvictionSignal.allCases where self.soft[signal] != nil && self.gracePeriods[signal] == nil {
      throw Failure(description: "--eviction-soft-grace-period must set a duration for \(signal.rawValue)")
    }
  }

  /// - Parameter example: the operator followed by a sample value, such as `<5%`.
  private static func read<Setting>(
    _ list: String, _ flag: String, like example: String, _ parse: (String) -> Setting?
  ) throws(Failure) -> [EvictionSignal: Setting] {
    var settings: [EvictionSignal: Setting] = [:]
    for entry in list.split(separator: ",").map({ String($0).trimmingSpace }) where !entry.isEmpty {
      let parts = entry.split(separator: example[example.startIndex], maxSplits: 1).map { String($0).trimmingSpace }
      guard parts.count == 2, let setting = parse(parts[1]) else {
        throw Failure(description: "\(flag) takes entries such as nodefs.available\(example), not '\(entry)'")
      }
      guard let signal = EvictionSignal(rawValue: parts[0]) else {
        let known = EvictionSignal.allCases.map(\.rawValue).joined(separator: ", ")
        throw Failure(description: "\(flag): '\(parts[0])' is not one of the signals \(known)")
      }
      settings[signal] = setting
    }
    return settings
  }
}

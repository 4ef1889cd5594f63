import KubeAPI

/// From a manifest's `resources` to the limits of cgroups. Pure.
extension ContainerConfiguration.Resources {
  /// The kernel refuses a smaller quota, in microseconds.
  private static let leastQuota: Int64 = 1_000

  public init(limitsOf specification: Value) {
    self.init()
    let limits: Value = specification["limits"]
    // A thousandth of a CPU is 100 µs of each 100 ms.
    cpuQuota = limits["cpu"].quantity.flatMap {
      $0.isZero ? nil : max(Self.leastQuota, min($0.milliValue, 1 << 40) * 100)
    }
    memoryLimitBytes = limits["memory"].quantity.flatMap { $0.isZero ? nil : $0.value }
  }

  /// A pod's summed CPU and memory `limits`, including its overhead. A resource is included only if every container has
  /// a limit for it and the pod has no pod-level limit for it.
  public static func summedLimits(of pod: PodView) -> Value {
    var result: Value = [:]
    for name in ["cpu", "memory"] where !pod.object["spec"]["resources"]["limits"].has(name) {
      if (pod.initContainers + pod.containers).allSatisfy({ $0["resources"]["limits"][name].quantity?.isZero == false })
      {
        result["limits"][name] = Value("\(pod.limits[name])")
      }
    }
    return result
  }

  /// The limits and the weight of a pod's cgroup.
  ///
  /// During a resize the containers differ in their pod-level resources, and the largest values apply. So the pod grows
  /// before its first container and shrinks after its last, as cgroup v1 demands.
  ///
  /// - Parameter containers: the containers that are running or about to start. The one that is changing comes first,
  ///   and its summed limits are used.
  init(ofPodWith containers: [Self], cpuPeriod: Int64) {
    self.init()
    func largest(_ amount: (Value) -> Int64?) -> Int64? {
      let amounts: [Int64] = containers.compactMap { amount($0.podSpecification) }
      return amounts.count == containers.count ? amounts.max() : nil
    }
    // Containers that are yet to shrink may hold more than the sum.
    func summed(_ amount: (Self) -> Int64?) -> Int64? {
      let held: Int128 = containers.reduce(0) { $0 + Int128(amount(Self(limitsOf: $1.specification)) ?? 0) }
      return containers.first.flatMap { amount(Self(limitsOf: $0.summedLimits)) }.map { max($0, Int64(clamping: held)) }
    }
    self.cpuPeriod = cpuPeriod
    cpuQuota = largest { Self(limitsOf: $0).cpuQuota } ?? summed(\.cpuQuota)
    memoryLimitBytes = largest { Self(limitsOf: $0).memoryLimitBytes } ?? summed(\.memoryLimitBytes)
    let sum: Int64 = containers.reduce(0) { $0 + Self.cpuShares($1.specification) }
    cpuShares = largest { $0["requests"].has("cpu") ? Self.cpuShares($0) : nil } ?? max(2, min(sum, 262_144))
  }

  /// The manifest resources that a container currently holds, from its record.
  ///
  /// - Parameter sibling: supplies the pod-level resources if the record is from an earlier release and lacks them.
  init(heldBy record: ContainerRecord, sibling: Self?) {
    self.init()
    (specification, podSpecification) = (
      record.resources ?? [:], record.podResources ?? sibling?.podSpecification ?? [:]
    )
  }

  /// Microseconds of CPU per ``cpuPeriod``.
  var quotaPerPeriod: Int64? { cpuQuota.map { max(Self.leastQuota, $0 / 100 * cpuPeriod / 1_000) } }
}

import Primitives
import Replica
import TextFiles

extension MemoryLimit {
  public static var ofThisProcess: MemoryLimit? { find { try? TextFile.read($0) } }

  public var budget: MemoryBudget { MemoryBudget(bytes: bytes) }
}

/// The effective value of `--memory-budget-bytes`: the flag, or else the system's memory limit.
public struct MemoryBudgetFlag: Sendable {
  /// Nil if neither the flag nor the system names one.
  let budget: MemoryBudget?
  /// Where the budget comes from, for the log.
  let source: String
  let warning: String?

  public init(bytes: Int) throws {
    guard bytes == 0 || bytes >= MemoryBudget.leastBytes else {
      throw UsageFailure("--memory-budget-bytes must be 0 or at least \(MemoryBudget.leastBytes)")
    }
    let limit = MemoryLimit.ofThisProcess
    guard bytes > 0 else {
      budget = limit?.budget
      source = limit?.source ?? "none"
      warning =
        limit == nil ? "no memory limit could be read: values stay in memory unless --memory-budget-bytes is set" : nil
      return
    }
    budget = MemoryBudget(bytes: bytes)
    source = "--memory-budget-bytes"
    warning = limit.flatMap {
      $0.bytes < bytes
        ? "--memory-budget-bytes exceeds the \($0.bytes) bytes of \($0.source): the member may be killed" : nil
    }
  }
}

/// The fields of a process's or a thread's `stat` file. Source: proc(5).
public struct ProcessStatus {
  /// From the third on. The second is the program's name, in parentheses, and may contain anything.
  private let fields: [Substring]

  /// - Parameter process: a folder of `/proc`, such as `12` or `12/task/13`.
  /// - Returns: nil for a process that is gone.
  public init?(of process: String) {
    fields = Disk.readLine("/proc/\(process)/stat")?.split(separator: ")").last?.split(separator: " ") ?? []
    guard fields.count > 19 else { return nil }
  }

  /// A letter, such as `R` for running and `Z` for a zombie.
  public var state: Substring { fields[0] }
  public var parent: Substring { fields[1] }
  public var threadCount: Int? { Int(fields[17]) }
  /// Clock ticks since the boot.
  public var startTime: Substring { fields[19] }
  /// As `waitpid` reports it; nil unless the process is a zombie.
  public var exitStatus: Int32? { state == "Z" ? fields.last.flatMap { Int32($0) } : nil }
}

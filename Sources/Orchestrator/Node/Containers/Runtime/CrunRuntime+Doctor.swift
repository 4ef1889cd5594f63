import Synchronization

extension CrunRuntime {
  /// The pid of a process in a running sandbox's namespaces.
  public func process(in sandbox: SandboxID) -> Int32? { state.withLock { $0.sandboxes[sandbox]?.shim?.pid } }
}

import ClusterPlan
import Primitives
import RequestHandlers
import Supervisor

extension Installation {
  /// Names a key without which a control-plane machine would refuse its next start.
  func lostKey() -> String? {
    guard let machine: MachineState = try? state.get(), machine.apiServerURL != nil else { return nil }
    do {
      try LostKeys.checkFiles(in: directory, state: machine, isExternal: machine.storeURL == nil)
      return nil
    } catch { return error is PKIError || error is StartFailure ? "\(error)" : nil }
  }
}

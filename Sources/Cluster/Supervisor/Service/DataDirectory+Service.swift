import Foundation
import Linux
import Machines

extension DataDirectory {
  /// The control plane's directory, for commands that also work before the first start. Absolute.
  public static func controlPlane(_ given: String?) -> String {
    if let given { return NodeFiles.absolute(given) }
    if access(local, F_OK) == 0 { return NodeFiles.absolute(local) }
    return SystemService.dataDirectory ?? (access(system, F_OK) == 0 ? system : NodeFiles.absolute(local))
  }
}

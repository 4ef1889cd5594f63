import Glibc
import KubeAPI
import Linux

extension Disk {
  public static func readJSON(_ path: String) throws -> Value {
    try Value(json: read(path))
  }

  public static func write(
    _ value: Value, to path: String, mode: mode_t = 0o600, isDurable: Bool = true
  ) throws(SystemError) {
    try write(value.json, to: path, mode: mode, isDurable: isDurable)
  }
}

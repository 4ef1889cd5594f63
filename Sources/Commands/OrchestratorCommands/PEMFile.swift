import Primitives
import TextFiles

/// Reads the file of certificates or keys that a flag names.
func readPEMFile(_ path: String, flag: String) throws -> String {
  do { return try TextFile.readPEM(path) } catch { throw StartFailure("\(flag)", cause: error) }
}

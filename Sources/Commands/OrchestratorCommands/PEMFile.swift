import Primitives
import TextFiles

/// Reads the file of certificates or keys that a flag names.
func readPEMFile(_ path: String, flag: String) throws -> String {
  let text: String
  do { text = try TextFile.readPEM(path) } catch { throw StartFailure("\(flag)", cause: error) }
  // An empty list of CAs would stand for those of the machine.
  guard !text.isEmpty else { throw StartFailure("\(flag): \(path) is empty") }
  return text
}

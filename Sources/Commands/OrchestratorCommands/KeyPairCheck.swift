import Primitives
import TransportSecurity

/// Fails the start if a certificate or its key can't be used. The error names the file and the reason; the TLS library's
/// own, which would come later, names neither.
func checkKeyPair(certificate: String, key: String) throws {
  do { _ = try TLSFile.pair(certificate: certificate, key: key) } catch { throw StartFailure(cause: error) }
}

/// The checked files of two flags that go together; nil where neither is given.
func keyPair(_ certificate: String?, _ key: String?, flags: String) throws -> (certificate: String, key: String)? {
  guard (certificate == nil) == (key == nil) else { throw UsageFailure("\(flags) must be given together") }
  guard let certificate, let key else { return nil }
  try checkKeyPair(certificate: certificate, key: key)
  return (certificate, key)
}

import TransportSecurity

/// Fails the start if a certificate or its key can't be used. The error names the file and the reason; the TLS library's
/// own, which would come later, names neither.
func checkKeyPair(certificate: String, key: String) throws {
  do { _ = try TLSFile.pair(certificate: certificate, key: key) } catch { throw StartFailure("\(error)") }
}

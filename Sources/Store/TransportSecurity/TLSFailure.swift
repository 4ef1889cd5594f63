/// Turns BoringSSL's error descriptions into readable text.
public enum TLSFailure {
  /// Strips error codes and source locations from the text. The locations name folders on the machine that built this
  /// program.
  public static func plain(_ text: String) -> String {
    text.replacing(#/Error: \d+ error:[0-9a-f]+:[^:]*:[^:]*:(\w+) at [^\],]*:\d+/#) { match in
      match.output.1.lowercased().replacing("_", with: " ")
    }.replacing(#/(?:handshakeFailed\()?(?:NIOSSL\.)?BoringSSLError\.\w+\(\[([^\]]*)\]\)\)?/#) { match in
      String(match.output.1)
    }
  }
}

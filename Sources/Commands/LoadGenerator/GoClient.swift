/// What `--like-go` imitates of Go's etcd client, beside its PINGs. `Benchmarks/README.md` says how close that comes.
enum GoClient {
  /// Go joins the requests that are ready, and writes each full TLS record by itself.
  static let writeBytes: Int = 16_000
  /// What a request takes in Go beyond what it takes here, on a 2 GHz Xeon: a fixed part, and a part for each byte.
  private static let requestNanoseconds: UInt64 = 18_000
  private static let nanosecondsPerByte: UInt64 = 7

  /// Keeps the thread busy for that long. A slow client spreads its requests out, so a server can batch fewer of them.
  static func compute(requestBytes: Int) {
    let end: UInt64 = monotonicNanoseconds() + requestNanoseconds + UInt64(requestBytes) * nanosecondsPerByte
    while monotonicNanoseconds() < end {}
  }
}

import CLinux
import Glibc
import NIOCore

/// Carries a response's body from socket to socket within the kernel, by splice(2). That saves both copies, which are a
/// third of what a large response costs.
///
/// All connections of an event loop share one pipe. So a caller that fills the pipe must empty it before returning.
final class SplicePipe {
  private let exit: CInt
  private let entry: CInt
  /// The bytes that it holds.
  private var count = 0

  /// Nil where the process is out of descriptors. Bodies are copied then.
  init?() {
    var ends: [CInt] = [-1, -1]
    guard clinux_make_pipe(&ends, CInt(ProxyLimits.spliceBytes)) == 0 else { return nil }
    (exit, entry) = (ends[0], ends[1])
  }

  deinit {
    close(exit)
    close(entry)
  }

  /// Moves the bytes that have arrived at a socket into the pipe. EOF and errors are left for the next ordinary read.
  func fill(from socket: CInt, atMost limit: Int) -> Int {
    precondition(count == 0, "the pipe holds another connection's bytes")
    count = max(0, clinux_splice(socket, entry, min(limit, ProxyLimits.spliceBytes)))
    return count
  }

  /// Gives a socket `output` and then the pipe's content, as far as it has room. The rest stays where it is.
  func send(to socket: CInt, after output: inout ByteBuffer) {
    if output.readableBytes > 0 {
      output.readWithUnsafeReadableBytes {
        max(0, Glibc.send(socket, $0.baseAddress, $0.count, CInt(MSG_NOSIGNAL | MSG_MORE)))
      }
    }
    guard output.readableBytes == 0 else { return }
    output.clear()
    // NIO has made the process ignore SIGPIPE.
    count -= max(0, clinux_splice(exit, socket, count))
  }

  /// Appends the rest to a buffer.
  func empty(into buffer: inout ByteBuffer) {
    while count > 0 {
      count -= buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { bytes in
        let size = read(exit, bytes.baseAddress, count)
        precondition(size > 0, "the pipe has lost bytes")
        return size
      }
    }
  }
}

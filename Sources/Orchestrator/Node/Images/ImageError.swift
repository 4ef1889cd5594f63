import Glibc
import Linux
import Primitives

/// Why an image could not be imported, found or unpacked.
public struct ImageError: CausedError, Sendable, CustomStringConvertible {
  public enum Code: Hashable, Sendable {
    /// The text is not an image reference.
    case invalidReference
    /// The store holds no image of that name for this platform.
    case notFound
    /// The content breaks the OCI format, or isn't what its digest says.
    case corrupt
    /// A layer would write outside of its directory, or passes a limit.
    case refused
    /// A registry can't be reached, or doesn't answer as it should.
    case unavailable
    /// The node's settings for registries can't be used.
    case configuration
    /// The disk has less room than the download needs.
    case tooLarge
    /// The disk failed.
    case system
  }
  public var code: Code
  /// What is wrong, with the name of the blob, entry or file.
  public var message: String
  public var cause: (any Error)?

  public init(_ code: Code, _ message: String) {
    self.code = code
    self.message = message
  }

  init(_ error: SystemError) { self = Self(.system, error.description).caused(by: error) }

  /// Whether a file of the store is wrong or gone. Other errors, such as EIO or EMFILE, may pass.
  var isDamage: Bool { code == .corrupt || [ENOENT, EFBIG].contains(firstCause(SystemError.self)?.number) }

  public var isLackOfSpace: Bool { code == .tooLarge || Disk.isFull(firstCause(SystemError.self)?.number) }

  public var description: String { message }
}

import Primitives
import Synchronization

/// A moment in UTC, as API objects hold it: RFC 3339 text, to the second (`Time`) or to the
/// microsecond (`MicroTime`).
public struct Timestamp: Sendable, Hashable, Comparable {
  /// Since 1970-01-01T00:00:00Z, negative before.
  public let secondsSinceEpoch: Int64
  /// 0 to 999,999,999, counted forwards from the second.
  public let nanoseconds: Int32

  /// - Parameter nanoseconds: any number; whole seconds in it are carried over.
  public init(secondsSinceEpoch: Int64, nanoseconds: Int64 = 0) {
    let carry =
      nanoseconds >= 0
      ? nanoseconds / 1_000_000_000 : -((999_999_999 - nanoseconds) / 1_000_000_000)
    self.secondsSinceEpoch = secondsSinceEpoch &+ carry
    self.nanoseconds = Int32(truncatingIfNeeded: nanoseconds - carry * 1_000_000_000)
  }

  public static func < (a: Timestamp, b: Timestamp) -> Bool {
    (a.secondsSinceEpoch, a.nanoseconds) < (b.secondsSinceEpoch, b.nanoseconds)
  }

  /// The time from `earlier` to this moment; negative if this is before it.
  public func since(_ earlier: Timestamp) -> Duration {
    Duration(
      secondsComponent: secondsSinceEpoch - earlier.secondsSinceEpoch, attosecondsComponent: 0)
      + .nanoseconds(Int64(nanoseconds) - Int64(earlier.nanoseconds))
  }

  /// The moment `duration` later; durations come from clients, so it stops at the clock's ends.
  public func adding(_ duration: Duration) -> Timestamp {
    let (seconds, attoseconds) = duration.components
    let (sum, overflow) = secondsSinceEpoch.addingReportingOverflow(seconds)
    return Timestamp(
      secondsSinceEpoch: overflow ? (seconds < 0 ? .min : .max) : sum,
      nanoseconds: Int64(nanoseconds) + attoseconds / 1_000_000_000)
  }
}

// MARK: Text

/// Why a text is no time, in the words of Go's time package.
public struct TimestampError: Error, Equatable, Sendable, CustomStringConvertible {
  public let message: String

  public init(message: String) { self.message = message }
  public var description: String { message }
}

extension Timestamp: CustomStringConvertible {
  /// What was written last: most times are of the present second, of which a server writes thousands.
  private static let last = Mutex((second: Int64(0), text: CivilTime.text(of: 0)))

  /// RFC 3339 in UTC, to the second.
  public var description: String {
    Self.last.withLock { last in
      if last.second != secondsSinceEpoch {
        last = (second: secondsSinceEpoch, text: CivilTime.text(of: secondsSinceEpoch))
      }
      return last.text
    }
  }

  /// RFC 3339 in UTC with six decimal places.
  public var microDescription: String {
    let micros = String(nanoseconds / 1000)
    let zeros = String(repeating: "0", count: 6 - micros.count)
    return CivilTime.text(of: secondsSinceEpoch, fraction: "." + zeros + micros)
  }

  /// Reads RFC 3339 text with an optional fraction (cut after nine places) and any zone.
  public init(_ text: String) throws(TimestampError) {
    do throws(CivilTime.ParseError) {
      let moment = try CivilTime.parse(text)
      self.init(secondsSinceEpoch: moment.secondsSinceEpoch, nanoseconds: moment.nanoseconds)
    } catch {
      throw TimestampError(message: "parsing time \(quoted(text))\(Self.problem(error))")
    }
  }

  private static func problem(_ error: CivilTime.ParseError) -> String {
    switch error {
    case .mismatch(let element, let rest):
      " as \"2006-01-02T15:04:05Z07:00\": cannot parse \(quoted(rest)) as \(quoted(element))"
    case .outOfRange(let what): ": \(what) out of range"
    case .extraText(let text): ": extra text: \(quoted(text))"
    }
  }
}

extension Value {
  /// The moment in a string; nil if it is none.
  public var timestamp: Timestamp? { string.flatMap { try? Timestamp($0) } }

  /// RFC 3339 to the second.
  public init(_ timestamp: Timestamp) { self = .string(timestamp.description) }
}

import Glibc
import KubeAPI
import KubeSchema
import Primitives

/// Label and field selectors read the same when written again, as clients and the watch cache write them. A JSONPath
/// leads to a part of its object.
enum SelectorFuzzer: Fuzzer {
  private static let object: Value = ["status": ["conditions": [["type": "Ready", "status": "True", "a.b": 1]]]]

  static func run(_ bytes: [UInt8]) -> Bool {
    let text = bytes.text
    let (labels, fields, path) = (try? LabelSelector(text), try? FieldSelector(text), JSONPath(text))
    if let labels { invariant((try? LabelSelector(labels.description)) == labels, "a label selector changes") }
    if let fields { invariant((try? FieldSelector(fields.description)) == fields, "a field selector changes") }
    if let found = path?.first(in: object) {
      invariant(found.isNull || object.jsonString.contains(found.jsonString), "a path leads out of its object")
    }
    return labels != nil || fields != nil || path != nil
  }

  static let seeds: [[UInt8]] = [
    "app=web,tier in (a, b,),!canary,example.com/x notin (),n>1,m<20,k!=v,l==,e",
    #"metadata.name==a\,b\=c\\,status.phase!=Running,"#, #"{$.status.conditions[?(@.type=="Ready")].status}"#,
    #".status['conditions'][-1].a\.b"#, ".*.conditions[*]",
  ].bytes
}

/// The texts in objects' fields. Quantities, times, address blocks and base64 read the same in their canonical form;
/// addresses read as the C library reads them; durations add up; a cron schedule's next time lies ahead.
enum ScalarFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    let checks = [quantity, time, duration, schedule, address, block, base64]
    return checks.count { $0(bytes.text) } > 0
  }

  private static func quantity(_ text: String) -> Bool {
    guard let quantity = try? Quantity(text) else { return false }
    invariant((try? Quantity(quantity.description)) == quantity, "a quantity changes in its canonical form")
    invariant(Quantity(quantity.value).nanoUnits.magnitude >= quantity.nanoUnits.magnitude, "rounded towards zero")
    return true
  }

  private static func time(_ text: String) -> Bool {
    guard let time = try? Timestamp(text) else { return false }
    // A zone can move a time out of the years that have four digits, as in Go.
    guard (-62_167_219_200...253_402_300_799).contains(time.secondsSinceEpoch) else { return true }
    let micro = Timestamp(
      secondsSinceEpoch: time.secondsSinceEpoch, nanoseconds: Int64(time.nanoseconds / 1_000 * 1_000))
    invariant((try? Timestamp(time.microDescription)) == micro, "a time changes in its canonical form")
    return true
  }

  private static func duration(_ text: String) -> Bool {
    guard let duration = GoDuration.parse(text) else { return false }
    guard text != "0", duration < .seconds(1 << 32) else { return true }
    invariant(GoDuration.parse(text + "1s") == duration + .seconds(1), "a duration isn't the sum of its parts")
    return true
  }

  private static func schedule(_ text: String) -> Bool {
    guard let schedule = try? CronSchedule(text) else { return false }
    let now = Timestamp(secondsSinceEpoch: 1_800_000_000)
    invariant(schedule.next(after: now) { _ in 3_600 }.map { $0 > now } ?? true, "the next run is in the past")
    return true
  }

  private static func address(_ text: String) -> Bool {
    let isV6 = text.utf8.contains(UInt8(ascii: ":"))
    var bytes = [UInt8](repeating: 0, count: isV6 ? 16 : 4)
    let isValid = !text.utf8.contains(0) && inet_pton(isV6 ? AF_INET6 : AF_INET, text, &bytes) == 1
    let expected: UInt128? = isValid ? bytes.reduce(0) { $0 << 8 | UInt128($1) } : nil
    invariant(IPAddress(text)?.number == expected, "the C library reads another address")
    return isValid
  }

  private static func block(_ text: String) -> Bool {
    guard let block = CIDR(text) else { return false }
    invariant(CIDR(block.description) == block && block.masked.contains(block), "an address block changes")
    return true
  }

  private static func base64(_ text: String) -> Bool {
    invariant(Base64.decode(Base64.encode(text.utf8)) == Array(text.utf8), "bytes change in base64")
    guard let bytes = Base64.decode(text) else { return false }
    let length = text.utf8.count { $0 != 0x0A && $0 != 0x0D }
    invariant(Base64.encode(bytes).utf8.count == length, "base64 loses or gains bytes")
    return true
  }

  static let seeds: [[UInt8]] = [
    "500m", "-1.5Gi", "+12e-3", "0.000000001Ei", "2024-02-29T23:59:59.5+01:00", "0001-01-01T00:00:00Z", "1h30m0.5s",
    "300µs", "*/15 0-6,22 1 jan-jun 7", "@every 1h30m", "10.96.0.1", "::ffff:10.0.0.1", "2001:db8:0:1::a", "10.0.0.0/8",
    "fe80::1/64", "YWJj\nZA==",
  ].bytes
}

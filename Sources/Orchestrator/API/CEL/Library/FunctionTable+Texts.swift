extension FunctionTable {
  /// Source: cel-go, extension "Strings". Places are counted in characters.
  static let texts: [Function] = [
    Function("charAt", of: .string, .int, gives: .string) {
      (arguments, _) throws(EvaluationError) in
      let scalars = Array(arguments.text(0).unicodeScalars)
      let place = try checked(arguments.int(1), in: 0...scalars.count)
      return .string(place == scalars.count ? "" : String(scalars[place]))
    },
    Function("substring", of: .string, .int, gives: .string, cost: .reading(1)) {
      (arguments, _) throws(EvaluationError) in
      let scalars = Array(arguments.text(0).unicodeScalars)
      return .string(Texts.string(scalars[try checked(arguments.int(1), in: 0...scalars.count)...]))
    },
    Function("substring", of: .string, .int, .int, gives: .string, cost: .reading(1)) {
      (arguments, _) throws(EvaluationError) in
      let (start, end) = (arguments.int(1), arguments.int(2))
      guard start <= end else {
        throw EvaluationError("invalid substring range. start: \(start), end: \(end)")
      }
      let scalars = Array(arguments.text(0).unicodeScalars)
      let range = try checked(start, in: 0...scalars.count)..<checked(end, in: 0...scalars.count)
      return .string(Texts.string(scalars[range]))
    },
    Function("indexOf", of: .string, .string, gives: .int, cost: .elements) {
      (arguments, _) throws(EvaluationError) in
      try place(of: arguments, from: 0)
    },
    Function("indexOf", of: .string, .string, .int, gives: .int, cost: .elements) {
      (arguments, _) throws(EvaluationError) in
      try place(of: arguments, from: arguments.int(2))
    },
    Function("lastIndexOf", of: .string, .string, gives: .int, cost: .elements) {
      (arguments, _) throws(EvaluationError) in
      try lastPlace(of: arguments, from: nil)
    },
    Function("lastIndexOf", of: .string, .string, .int, gives: .int, cost: .elements) {
      (arguments, _) throws(EvaluationError) in
      try lastPlace(of: arguments, from: arguments.int(2))
    },
    Function("lowerAscii", of: .string, gives: .string, cost: .reading(1)) { arguments, _ in
      .string(
        Texts.string(arguments.text(0).unicodeScalars.map { $0.shifted(from: "A"..."Z", by: 32) }))
    },
    Function("upperAscii", of: .string, gives: .string, cost: .reading(1)) { arguments, _ in
      .string(
        Texts.string(arguments.text(0).unicodeScalars.map { $0.shifted(from: "a"..."z", by: -32) }))
    },
    Function("trim", of: .string, gives: .string, cost: .reading(1)) { arguments, _ in
      let rest = arguments.text(0).unicodeScalars.drop { $0.properties.isWhitespace }
      return .string(Texts.string(rest.reversed().drop { $0.properties.isWhitespace }.reversed()))
    },
    Function("reverse", of: .string, gives: .string, cost: .reading(1)) { arguments, _ in
      .string(Texts.string(arguments.text(0).unicodeScalars.reversed()))
    },
    Function("strings.quote", .string, gives: .string, cost: .reading(1)) { arguments, _ in
      .string(Datum.quoted(arguments.text(0)))
    },
    Function("split", of: .string, .string, gives: .strings, cost: .reading(2)) { arguments, _ in
      .strings(Texts.split(arguments.text(0), by: arguments.text(1), limit: -1))
    },
    Function("split", of: .string, .string, .int, gives: .strings, cost: .reading(2)) {
      arguments, _ in
      .strings(Texts.split(arguments.text(0), by: arguments.text(1), limit: arguments.int(2)))
    },
    Function("replace", of: .string, .string, .string, gives: .string, cost: .reading(2)) {
      (arguments, meter) throws(EvaluationError) in
      try replace(arguments, limit: -1, &meter)
    },
    Function("replace", of: .string, .string, .string, .int, gives: .string, cost: .reading(2)) {
      (arguments, meter) throws(EvaluationError) in
      try replace(arguments, limit: arguments.int(3), &meter)
    },
    Function("join", of: .strings, gives: .string, cost: .own) {
      (arguments, meter) throws(EvaluationError) in
      try join(arguments.list(0), by: "", &meter)
    },
    Function("join", of: .strings, .string, gives: .string, cost: .own) {
      (arguments, meter) throws(EvaluationError) in
      try join(arguments.list(0), by: arguments.text(1), &meter)
    },
    Function("format", of: .string, .list(.dynamic), gives: .string, cost: .reading(1)) {
      (arguments, meter) throws(EvaluationError) in
      var format = TextFormat(arguments.list(1))
      return .string(try format.fill(arguments.text(0), &meter))
    },
  ]

  private static func checked(
    _ place: Int64, in range: ClosedRange<Int>
  ) throws(EvaluationError) -> Int {
    guard let own = Int(exactly: place), range.contains(own) else {
      throw EvaluationError("index out of range: \(place)")
    }
    return own
  }

  private static func place(of arguments: Arguments, from start: Int64) throws(EvaluationError)
    -> Datum
  {
    let wanted = Array(arguments.text(1).unicodeScalars)
    if wanted.isEmpty { return .int(start) }
    let text = Array(arguments.text(0).unicodeScalars)
    if start >= text.count { return .int(-1) }
    var place = try checked(start, in: 0...max(0, text.count - 1))
    while place + wanted.count <= text.count {
      if text[place..<place + wanted.count].elementsEqual(wanted) { return .int(Int64(place)) }
      place += 1
    }
    return .int(-1)
  }

  private static func lastPlace(of arguments: Arguments, from start: Int64?) throws(EvaluationError)
    -> Datum
  {
    let wanted = Array(arguments.text(1).unicodeScalars)
    let text = Array(arguments.text(0).unicodeScalars)
    if wanted.isEmpty { return .int(start ?? Int64(text.count)) }
    if start ?? 0 >= text.count { return .int(-1) }
    var place = min(
      try checked(start ?? Int64(text.count - 1), in: 0...max(0, text.count - 1)),
      text.count - wanted.count)
    while place >= 0 {
      if text[place..<place + wanted.count].elementsEqual(wanted) { return .int(Int64(place)) }
      place -= 1
    }
    return .int(-1)
  }

  private static func replace(
    _ arguments: Arguments, limit: Int64, _ meter: inout Meter
  ) throws(EvaluationError) -> Datum {
    let (text, old, new) = (arguments.text(0), arguments.text(1), arguments.text(2))
    if new.utf8.count > old.utf8.count {
      // What grows is paid before it does; no text is in another one more often than this.
      let most = text.utf8.count / max(1, old.utf8.count) + 1
      try meter.pay(reading: (limit < 0 ? most : min(most, Int(clamping: limit))) * new.utf8.count)
    }
    return .string(Texts.replace(old, in: text, by: new, limit: limit))
  }

  private static func join(
    _ list: any DatumList, by separator: String, _ meter: inout Meter
  ) throws(EvaluationError) -> Datum {
    var texts: [String] = []
    var length = 0
    for index in 0..<list.count {
      guard let text = list.element(at: index).string else {
        throw EvaluationError.noSuchOverload()
      }
      texts.append(text)
      length += text.utf8.count + separator.utf8.count
    }
    try meter.pay(reading: length, times: 2)
    return .string(texts.joined(separator: separator))
  }
}

extension Unicode.Scalar {
  fileprivate func shifted(from range: ClosedRange<Unicode.Scalar>, by distance: Int32)
    -> Unicode.Scalar
  {
    range.contains(self) ? Unicode.Scalar(UInt8(Int32(value) + distance)) : self
  }
}

import EtcdWire
import Primitives

// Builds the responses of commands. Records are copied while memory has room, and are left to a `DeferredResponse`
// otherwise. So the size of a response never makes a command fail.

extension Store {
  /// A message field of a response that has begun and not ended.
  struct OpenMessage {
    let mark: MessageMark
    let contentStart: Int
    /// How many gaps lie before it.
    let gapCount: Int
  }

  /// The most bytes that are copied into the response that is being built.
  @inline(__always) var responseLimit: Int {
    responseBytesLeft > -Limits.responseOverdraftBytes
      ? max(responseBytesLeft, Limits.leastResponseBytes) : Limits.smallResponseBytes
  }

  // MARK: Records

  @inline(__always)
  func appendRange(_ request: RangeRequest, current: Int64, to output: inout [UInt8]) throws(ApplyError) {
    let start = output.count
    let limit = ReadLimit(bytes: responseLimit &- start, isBrief: false, readsFiles: true)
    do {
      // A single key is appended whatever its size.
      if try root.range(request, current: current, into: &output, limit), output.count <= responseLimit { return }
    } catch {
      guard error == .responseTooLarge else { throw error }
    }
    output.removeLast(output.count - start)
    let selection = try root.selection(request, current: current)
    responseGaps.append(ResponseGap(at: start, .keyValues(keysOnly: request.keysOnly), selection.records))
    RangeResponse.appendTail(more: selection.more, count: Int64(selection.count), to: &output)
  }

  @inline(__always)
  func appendPrevious(ofPut previous: Record, to output: inout [UInt8]) throws(ApplyError) {
    let size = previous.encodedSize + 11
    guard output.count + size <= responseLimit else {
      return responseGaps.append(ResponseGap(at: output.count, .previousOfPut, [previous]))
    }
    output.reserve(size)
    try root.withEncoding(of: previous) { PutResponse.append(encodedPrevious: $0, to: &output) }
  }

  func appendDeleteRange(_ deleted: DeletedKeys, to output: inout [UInt8]) throws(ApplyError) {
    DeleteRangeResponse.append(deleted: Int64(deleted.count), to: &output)
    guard deleted.previousBytes > 0 else { return }
    let size: Int = deleted.previousBytes + 16
    guard output.count + size <= responseLimit else {
      return responseGaps.append(ResponseGap(at: output.count, .previousOfDeletion, deleted.previous))
    }
    output.reserve(size)
    for record in deleted.previous {
      try root.withEncoding(of: record) { DeleteRangeResponse.append(encodedPrevious: $0, to: &output) }
    }
  }

  // MARK: Nested messages

  @inline(__always)
  func beginMessage(field: UInt32, in output: inout [UInt8]) -> OpenMessage {
    let mark = output.beginMessage(field: field)
    return OpenMessage(mark: mark, contentStart: output.count, gapCount: responseGaps.count)
  }

  @inline(__always)
  func end(_ message: OpenMessage, in output: inout [UInt8]) {
    if responseGaps.count == message.gapCount { output.endMessage(message.mark) } else { endOverGaps(message, &output) }
  }

  /// Replaces the one byte that `beginMessage` has left for the length.
  @inline(never)
  private func endOverGaps(_ message: OpenMessage, _ output: inout [UInt8]) {
    let start = message.contentStart
    var length: [UInt8] = []
    length.append(varint: UInt64(responseGaps[message.gapCount...].reduce(output.count - start) { $0 + $1.size }))
    output.replaceSubrange(start - 1..<start, with: length)
    for index in message.gapCount..<responseGaps.count { responseGaps[index].offset += length.count - 1 }
  }

  // MARK: Finished responses

  @inline(__always)
  func response(_ output: [UInt8]) -> CommandResult.Body {
    responseBytesLeft &-= output.count
    responseBytesSincePublish &+= output.count
    return responseGaps.isEmpty ? .encoded(output) : deferredResponse(output)
  }

  @inline(never)
  private func deferredResponse(_ skeleton: [UInt8]) -> CommandResult.Body {
    let response = DeferredResponse(skeleton: skeleton, gaps: responseGaps)
    for gap in responseGaps { responseBytesSincePublish &+= gap.records.count * MemoryLayout<Record>.stride }
    responseGaps = []
    unpinnedResponses.append(response)
    return .deferred(response)
  }

  /// Gives the entry's deferred responses their view. Call it before any maintenance, which would free their records.
  @inline(never)
  func pinDeferredResponses() {
    let view = publishForResponses()
    for response in unpinnedResponses { response.pinnedView = view }
    unpinnedResponses = []
  }
}

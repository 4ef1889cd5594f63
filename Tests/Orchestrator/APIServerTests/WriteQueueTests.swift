import HostEnvironment
import KubeAPI
import Primitives
import TestKit
import Testing

@testable import RequestHandlers

@Suite("The queue of an object's writers", .timeLimit(.minutes(1)))
struct WriteQueueTests {
  private typealias Waiter = Task<WriteQueue.Turn?, Never>

  private let queue: WriteQueue = WriteQueue(.init(turn: .seconds(600)))

  private func join() async throws -> Waiter {
    let length: Int = queue.length(at: "a")
    let waiter: Waiter = Task { await queue.enter(at: "a") }
    try await waitFor("the waiter") { queue.length(at: "a") > length }
    return waiter
  }

  @Test func `turns follow the order of arrival, skip a cancelled writer, and pass on what was stored`() async throws {
    let first: WriteQueue.Turn = try #require(await queue.enter(at: "a"))
    let waiters: [Waiter] = [try await join(), try await join(), try await join()]
    waiters[0].cancel()
    #expect(await waiters[0].value == nil)
    let json: [UInt8] = Array(#"{"metadata":{"name":"a"}}"#.utf8)
    queue.leave(first, at: "a", stored: StoredObject.unindexed(key: [97], value: json, at: Revision(7)))
    let second: WriteQueue.Turn = try #require(await waiters[1].value)
    #expect(second.latest?.revision == Revision(7))
    queue.leave(second, at: "a")
    let third: WriteQueue.Turn = try #require(await waiters[2].value)
    #expect(third.latest == nil)
    queue.leave(third, at: "a")
    #expect(queue.length(at: "a") == 0)
  }

  @Test func `a writer that hangs loses its turn`() async throws {
    let queue: WriteQueue = WriteQueue(.init(turn: .milliseconds(20)))
    let hanging: WriteQueue.Turn = try #require(await queue.enter(at: "a"))
    #expect(await queue.enter(at: "a") != nil)
    #expect(!queue.holds(hanging, at: "a"))
  }

  @Test func `a write with webhooks joins only after a loss, and frees all waiters if it stores nothing`() async throws
  {
    var attempts: WriteAttempts = WriteAttempts(queue, key: "a", callsWebhooks: true, isDryRun: false)
    try await attempts.begin()
    #expect(queue.length(at: "a") == 0)
    try await attempts.begin()
    let waiters: [Waiter] = [try await join(), try await join()]
    var newcomer: WriteAttempts = WriteAttempts(queue, key: "a", callsWebhooks: true, isDryRun: false)
    try await newcomer.begin()
    #expect(queue.length(at: "a") == 3)
    attempts.end()
    for waiter in waiters { #expect(await waiter.value == nil) }
  }

  @Test func `retries end with their request`() async {
    let retries: Task<Int, Never> = Task {
      var budget: RetryBudget = RetryBudget()
      do throws(StatusError) { while true { try await budget.spend() } } catch { return error.code }
    }
    retries.cancel()
    #expect(await retries.value == 504)
  }
}

import HTTP1Client
import HTTPServer
import Primitives

/// One HTTP request and its response, on a connection of its own.
package final class Exchange: @unchecked Sendable {
  enum Part: Sendable {
    case head(status: Int, HTTPFields, body: [UInt8]?)
    /// Nil ends the body.
    case piece([UInt8]?)
    case failure(HTTPClientError.Code)
  }

  /// The request that a server's task works for.
  @TaskLocal static var current: Exchange?
  /// The API server's `--request-timeout`, which its listener enforces.
  private static let timeLimit: Duration = .seconds(60)

  package let client: SimulatedProcess = world.current
  package let request: HTTPRequest
  package let startTime: Duration = world.uptime
  /// Whether the request was answered, or the client has stopped waiting. A write after that is a late write.
  package private(set) var isOver: Bool = false
  /// The transactions that the store has got for it.
  package internal(set) var transactionCount: Int = 0

  private let number: Int
  private let mailbox: Mailbox<Part> = Mailbox()
  private let network: Network
  private var toServer: Pipe
  private var toClient: Pipe
  private var handler: (process: SimulatedProcess, task: Task<Void, Never>)?
  private(set) var isClosed: Bool = false

  init(_ request: HTTPRequest, to machine: SimulatedMachine, on network: Network) {
    network.requestCount += 1
    (self.request, self.network, number) = (request, network, network.requestCount)
    toServer = Pipe(network: network, sender: client.machine, receiver: machine)
    toClient = toServer.reversed
    let departure: Duration =
      request.method == "GET"
      ? .zero : network.departure(ofWriteTo: request.target.path, isDeletion: request.method == "DELETE")
    toServer.send(notBefore: departure) {
      if network.losesMessage() { self.reply(.failure(.connectionLost)) } else { self.arrive() }
    }
  }

  // MARK: The client's side

  func receive(within timeout: Duration?) async throws -> Part {
    let part: Part =
      isClosed ? .failure(.connectionLost) : try await mailbox.receive(within: timeout) ?? .failure(.timedOut)
    if case .failure(let code) = part { throw HTTPClientError(code, "\(toServer.receiver.name): \(code)") }
    return part
  }

  func close() {
    guard !exchange(&isClosed, with: true) else { return }
    mailbox.put(.failure(.connectionLost))
    if exchange(&isOver, with: true), handler == nil { return }
    // The server may keep working for a while before it notices that the connection is closed.
    let time: Duration = max(world.uptime, toServer.lastArrival) + world.duration(.milliseconds(1) ... .seconds(1))
    toServer.send(notBefore: time) { self.cancelHandler() }
  }

  func noteDeath(of process: SimulatedProcess) {
    if process === client { close() }
    guard process === handler?.process else { return }
    reply(.failure(.connectionLost))
    endHandler()
  }

  // MARK: The server's side

  private func arrive() {
    guard let server = network.servers[toServer.receiver.name], server.process.isAlive else {
      return reply(.failure(.cannotConnect))
    }
    if request.target.value(of: "watch") != nil, network.expiredWatches.remove([client.name, topic]) != nil {
      let refusal: String = #"{"apiVersion":"v1","kind":"Status","status":"Failure","reason":"Expired","code":410}"#
      return reply(.head(status: 410, ["Content-Type": "application/json"], body: Array(refusal.utf8)))
    }
    network.exchanges[number] = self
    world.act(as: server.process) {
      let task = Task.detached { await Self.$current.withValue(self) { await self.serve(server.handle) } }
      handler = (server.process, task)
    }
    world.after(Self.timeLimit) { [weak self] in if self?.isOver == false { self?.cancelHandler() } }
  }

  private func serve(_ handle: HTTPListener.Handler) async {
    defer { endHandler() }
    let response: HTTPResponse = await handle(request)
    switch response.body {
    case .bytes(let body): reply(.head(status: response.status, response.fields, body: body))
    case .upgrade: reply(.failure(.invalid))
    case .stream(let produce):
      reply(.head(status: response.status, response.fields, body: nil))
      let isWhole: Bool = (try? await produce(ResponseWriter { self.reply(.piece($0)) })) != nil
      reply(isWhole ? .piece(nil) : .failure(.connectionLost))
    }
  }

  private func reply(_ part: Part) {
    isOver = true
    var part: Part = network.losesMessage() ? .failure(.connectionLost) : part
    if case .piece = part, network.losesEvents(of: topic, for: client) {
      network.expiredWatches.insert([client.name, topic])
      part = .failure(.connectionLost)
    }
    toClient.send(notBefore: network.endOfLag(of: topic, for: client)) { [mailbox] in mailbox.put(part) }
  }

  /// The resource that an informer lists or watches; empty for other requests.
  private var topic: String {
    let segments: [String] = request.target.segments
    return request.method == "GET" && !segments.dropLast().contains("namespaces") ? segments.last ?? "" : ""
  }

  private func cancelHandler() {
    if let handler { world.act(as: handler.process) { handler.task.cancel() } }
  }

  private func endHandler() { (handler, network.exchanges[number]) = (nil, nil) }
}

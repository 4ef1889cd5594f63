import Containers
import HTTP1Client
import HTTPServer
import KubeAPI
import KubeClient

extension AgentServer {
  /// The newest sandbox of a pod.
  ///
  /// - Parameter path: the pod's namespace, its name, and possibly its uid or its mirror's.
  private func sandbox(at path: [String]) -> SandboxStatus? {
    sandboxes(namespace: path[0], pod: path[1], uid: path.dropFirst(2).first).last(where: \.isReady)
  }

  /// Exec and attach.
  func command(_ request: HTTPRequest, _ segments: [String]) async -> HTTPResponse {
    let name: String = segments[segments.count - 1]
    guard let sandbox = sandbox(at: Array(segments.dropFirst().dropLast())) else {
      return .text(404, "pod does not exist")
    }
    let container = sandbox.containers.last {
      if case .running = $0.state { $0.name == name } else { false }
    }
    guard let container else { return .text(404, "container not found (\"\(name)\")") }
    var wish = ExecRequest(request.target.values(of: "command"))
    wish.hasTerminal = request.target.isTrue("tty")
    wish.hasInput = request.target.isTrue("input")
    wish.hasOutput = request.target.isTrue("output")
    wish.hasError = request.target.isTrue("error") && !wish.hasTerminal
    guard wish.hasInput || wish.hasOutput || wish.hasError else {
      return .text(400, "you must specify at least 1 of stdin, stdout, stderr")
    }
    let isExec = segments[0] == "exec"
    guard !isExec || !wish.command.isEmpty else {
      return .text(400, "you must specify a command")
    }
    if !isExec { wish.command = [] }
    let upgrade: StreamUpgrade
    do {
      upgrade = try StreamUpgrade(
        request, webSocket: WebSocketCommandChannel.protocols, spdy: SPDYCommandChannel.protocols)
    } catch {
      return error.response
    }
    let runtime = runtime
    let id = container.id
    let options = wish
    return upgrade.response { stream in
      let channel: any CommandChannel
      if upgrade.isWebSocket {
        let socket = WebSocketCommandChannel(stream, protocolName: upgrade.protocolName)
        await socket.begin(hasOutput: options.hasOutput, hasError: options.hasError)
        channel = socket
      } else {
        let expected: Set<String> = Self.spdyStreams(options, upgrade.protocolName)
        let opened: SPDYCommandChannel?? = await within(Limits.streamCreation) {
          await SPDYCommandChannel(stream, expected: expected, protocolName: upgrade.protocolName)
        }
        guard let spdy: SPDYCommandChannel = opened ?? nil else { return stream.close() }
        channel = spdy
      }
      do {
        let command = try await runtime.streams(of: id, options)
        await CommandBridge.run(command, arguments: options.command, channel)
      } catch {
        await channel.finish(CommandBridge.status(.failed("\(error)"), of: options.command))
      }
    }
  }

  /// The streams that a SPDY client opens.
  private static func spdyStreams(_ options: ExecRequest, _ protocolName: String) -> Set<String> {
    var names: Set<String> = ["error"]
    if options.hasInput { names.insert("stdin") }
    if options.hasOutput { names.insert("stdout") }
    if options.hasError { names.insert("stderr") }
    if options.hasTerminal, !SPDYCommandChannel.protocolsWithoutResize.contains(protocolName) { names.insert("resize") }
    return names
  }

  func forward(_ request: HTTPRequest, _ segments: [String]) -> HTTPResponse {
    guard let sandbox = sandbox(at: Array(segments.dropFirst())) else {
      return .text(404, "pod does not exist")
    }
    do {
      let upgrade = try StreamUpgrade(
        request,
        webSocket: ["SPDY/3.1+\(PortForwarder.protocolName)"] + PortChannels.protocols,
        spdy: [PortForwarder.protocolName])
      let forwarder = PortForwarder(runtime: runtime, sandbox: sandbox)
      if PortChannels.protocols.contains(upgrade.protocolName) {
        let ports: [String] = request.target.values(of: "port")
        guard let channels = PortChannels(ports, forwarder, protocolName: upgrade.protocolName) else {
          return .text(400, "query parameter \"port\" must name ports")
        }
        return upgrade.response { stream in await channels.run(stream) }
      }
      // Over a WebSocket the frames' bytes come in messages of any size; they are one stream all the same.
      return upgrade.response { stream in await forwarder.run(stream) }
    } catch {
      return error.response
    }
  }
}

/// The way in which a client asks to leave HTTP, and the protocol that was agreed on.
struct StreamUpgrade: Sendable {
  struct Refusal: Error {
    var response: HTTPResponse
  }

  let protocolName: String
  /// Nil for SPDY.
  private let handshake: WebSocketHandshake?

  var isWebSocket: Bool { handshake != nil }

  /// - Parameters:
  ///   - webSocket: subprotocols spoken here; an empty one is for clients that name none.
  ///   - spdy: stream protocols spoken here over SPDY.
  init(_ request: HTTPRequest, webSocket: [String], spdy: [String]) throws(Refusal) {
    func refuse(_ status: Int, _ text: String) -> Refusal {
      Refusal(response: .text(status, text))
    }
    let asked: WebSocketHandshake?
    do throws(WebSocketHandshake.Malformed) {
      asked = try WebSocketHandshake(request)
    } catch {
      throw refuse(400, error.description)
    }
    if let asked {
      let offers = asked.offers
      // The client's order decides, except that kube-apiserver takes version 5 wherever that is offered.
      let known: [String] = (offers.isEmpty ? [""] : offers).filter(webSocket.contains)
      guard let chosen = known.first(where: { $0.hasPrefix("v5.") }) ?? known.first else {
        throw refuse(
          403,
          "unable to upgrade: unable to negotiate protocol: client supports "
            + "\(offers), server accepts \(webSocket)")
      }
      protocolName = chosen
    } else {
      guard request.fields["Upgrade"]?.lowercased() == "spdy/3.1" else {
        throw refuse(400, "Upgrade request required")
      }
      let offers = request.fields.elements(of: "X-Stream-Protocol-Version")
      if offers.isEmpty { throw refuse(400, "unable to upgrade: X-Stream-Protocol-Version is required") }
      guard let chosen = offers.first(where: spdy.contains) else {
        throw refuse(
          403,
          "unable to upgrade: unable to negotiate protocol: client supports "
            + "\(offers), server accepts \(spdy)")
      }
      protocolName = chosen
    }
    handshake = asked
  }

  /// The answer that hands the connection over.
  func response(_ serve: @escaping @Sendable (ByteStream) async -> Void) -> HTTPResponse {
    if let handshake {
      let isText = ChannelCoding(protocolName: protocolName).isText
      return handshake.response(
        protocolName: protocolName, framing: isText ? .textWebSocket : .webSocket, serve)
    }
    return HTTPResponse(
      status: 101,
      fields: [
        "Connection": "Upgrade", "Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": protocolName,
      ],
      body: .upgrade(.bytes, serve))
  }
}

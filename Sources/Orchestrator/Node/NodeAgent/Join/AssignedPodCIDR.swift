import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import Primitives

/// Obtains the node's pod CIDR in clusters where the controller manager assigns it.
///
/// A node that was deleted and comes back has lost its CIDR, and another node may have it by now. So the agent asks at
/// each start. It keeps the last answer in its directory, because pods must also start while no API server answers.
/// As soon as one answers, the agent asks again, before the node takes new pods.
public struct AssignedPodCIDR: Sendable {
  enum Limits {
    /// The pause between two polls for the CIDR.
    static let pause: Duration = .milliseconds(500)
    /// The timeout for reading the Node. It is a little longer than the client's delay before it fails over to the next
    /// API server. Otherwise every attempt would go to a first server that hangs.
    static let answer: Duration = .seconds(12)
  }

  /// The agent's own directory. `pod-cidr` holds the last CIDR.
  let directory: String
  /// Reads the node's object.
  let find: @Sendable () async throws -> Value
  /// Creates a minimal Node for the controllers to assign a CIDR to. The agent fills in the rest.
  let register: @Sendable () async throws -> Void
  let logger: Logger

  /// The CIDR for an agent that starts: the one that the API has or, while no API server answers, the one that the
  /// node had last.
  ///
  /// - Throws: if the CIDR can't be saved, or the task is cancelled.
  public func obtain() async throws -> [CIDR] {
    while true {
      do {
        return try await current()
      } catch let error as SystemError {
        throw error
      } catch {
        try Task.checkCancellation()
        if let kept {
          logger.warning(
            "cannot fetch the pod CIDR (last known: {range}): {error}",
            metadata: ["range": "\(kept.listed)", "error": "\(error)"])
          return kept
        }
        logger.warning("cannot fetch the pod CIDR yet: {error}", metadata: ["error": "\(error)"])
      }
      try await Task.pause(for: Limits.pause)
    }
  }

  /// Returns when the API has a CIDR for the node.
  ///
  /// - Throws: if the API request fails, the CIDR can't be saved, or the task is cancelled.
  func current() async throws -> [CIDR] {
    var hasTold = false
    while true {
      if let block = try await ask() {
        if block != kept {
          try Disk.makeDirectories(directory, mode: 0o755, isDurable: true)
          try Disk.write(Array("\(block.listed)\n".utf8), to: path, mode: 0o644, isDurable: true)
          logger.info("this node's pod CIDR is {range}", metadata: ["range": "\(block.listed)"])
        }
        return block
      }
      if !hasTold {
        logger.info(
          "waiting for a pod CIDR: run the controllers with --allocate-node-cidrs, or set --pod-cidr")
        hasTold = true
      }
      try await Task.pause(for: Limits.pause)
    }
  }

  private var path: String { directory + "/pod-cidr" }
  private var kept: [CIDR]? {
    NodeFiles.text(path)?.split(separator: "\n").first.flatMap { CIDR.networks(String($0)) }
  }

  private func ask() async throws -> [CIDR]? {
    do {
      guard let node = try await within(Limits.answer, find) else {
        throw HTTPClientError(.timedOut, "timed out")
      }
      let blocks = CIDR.allAssigned(to: node)
      return blocks.isEmpty ? nil : blocks
    } catch let error as StatusError where error.code == 404 {
      try await register()
      return nil
    }
  }
}

extension AssignedPodCIDR {
  public init(nodeName: String, registration: NodeRegistration, directory: String, client: APIClient, logger: Logger) {
    self.directory = directory
    self.logger = logger
    find = { try await client.get(.nodes, name: nodeName) }
    register = {
      do {
        try await client.create(
          .nodes,
          [
            "apiVersion": "v1", "kind": "Node", "spec": registration.spec,
            "metadata": [
              "name": Value(nodeName), "labels": ["kubernetes.io/hostname": Value(nodeName)],
            ],
          ])
      } catch let error as StatusError where error.code == 409 {
        // The Node already exists.
      }
    }
  }
}

extension [CIDR] {
  /// The CIDRs separated by commas, as in command-line flags.
  var listed: String { map(\.description).joined(separator: ",") }
}

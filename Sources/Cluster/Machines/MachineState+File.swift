import ClusterPlan
import Foundation
import KubeClient
import Linux
import Primitives

extension MachineState {
  /// The address of one of the other machines that this one depends on.
  public var peerAddress: IPAddress? {
    (store?.peers.first ?? workerOf).flatMap { Kubeconfig.Server(url: $0) }.flatMap { IPAddress($0.host) }
  }

  public init(directory: String) throws {
    let path = "\(directory)/\(Self.fileName)"
    guard let data = FileManager.default.contents(atPath: path) else {
      guard access(path, F_OK) != 0 else { throw StartFailure("cannot read \(path): run as the user who owns it") }
      self.init()
      return
    }
    do { self = try JSONDecoder().decode(Self.self, from: data) } catch {
      // Don't fall back to an empty state: a member of a larger cluster would then bootstrap a store of its own.
      throw StartFailure(
        "\(path) is \(data.isEmpty ? "empty" : "damaged"): restore it from a copy, or remove this machine and "
          + "join it again. If no other machine has ever joined this one, delete the file")
    }
  }

  /// Whether the directory is that of a member of a cluster, so that a join command needs no secrets.
  public func hasJoined(directory: String) -> Bool {
    workerOf != nil || isJoining != true && access(directory + "/pki/ca.key", F_OK) == 0
  }

  /// Whether the next start creates a cluster. A first start that failed before the store ran doesn't count.
  public func isNewCluster(directory: String) -> Bool {
    workerOf == nil && store == nil && Disk.names(in: directory + "/store").isEmpty
      && !Disk.exists(directory + "/kubeconfig") && ServerFile(directory: directory).servers.isEmpty
  }

  public func save(directory: String) throws {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    do {
      let text = String(decoding: try encoder.encode(self), as: UTF8.self)
      try SecretFiles(directory: directory).write(Self.fileName, text + "\n")
    } catch { throw StartFailure(cause: error) }
  }
}

import ClusterPlan
import Foundation
import KubeClient
import Linux
import Primitives
import Synchronization

extension MachineState {
  /// The address of one of the other machines that this one depends on.
  public var peerAddress: IPAddress? {
    (store?.peers.first ?? workerOf).flatMap { Kubeconfig.Server(url: $0) }.flatMap { IPAddress($0.host) }
  }

  public init(directory: String) throws {
    let path = "\(directory)/\(Self.fileName)"
    let bytes: [UInt8]?
    do { bytes = try Disk.ifPresent(Disk.read(path)) } catch {
      let reason: String = error.number == EACCES ? "run as the user who owns it" : errorText(error.number)
      throw StartFailure("cannot read \(path): \(reason)").caused(by: error)
    }
    guard let data: Data = bytes.map({ Data($0) }) else {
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
    workerOf != nil || isJoining != true && Disk.mayExist(directory + "/pki/ca.key")
  }

  /// Whether the next start creates a cluster. A first start that failed before the store ran doesn't count.
  public func isNewCluster(directory: String) -> Bool {
    workerOf == nil && store == nil && (try? Disk.list(directory + "/store")) == []
      && !Disk.mayExist(directory + "/kubeconfig") && ServerFile(directory: directory).servers.isEmpty
  }

  /// Changes some fields of the file, and keeps those that other parts have written meanwhile.
  public static func update(in directory: String, _ change: (inout MachineState) -> Void) throws {
    try updates.withLock { _ in
      var state: MachineState = try MachineState(directory: directory)
      change(&state)
      try state.save(directory: directory)
    }
  }

  /// The parts of one `martlet up` run side by side.
  private static let updates: Mutex<Void> = Mutex(())

  public func save(directory: String) throws {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    do {
      let text = String(decoding: try encoder.encode(self), as: UTF8.self)
      try SecretFiles(directory: directory).write(Self.fileName, text + "\n")
    } catch { throw StartFailure(cause: error) }
  }
}

import ClusterPlan
import Foundation
import KubeClient
import Linux
import Primitives

extension HistoryRecord {
  /// Two lines of JSON: the claim, and the rest. The prefix makes `martlet down --purge` of 0.3 remove the file too.
  public static let fileName: String = ".martlet-history"

  public static var now: Int64 { Int64(Date().timeIntervalSince1970) }

  /// Also counts a store member that has stood down by itself.
  public init(directory: String) throws {
    let path: String = "\(directory)/\(Self.fileName)"
    self.init()
    if let bytes = try Disk.ifPresent(Disk.read(path)) {
      let lines: [Data] = bytes.split(separator: UInt8(ascii: "\n")).map { Data($0) }
      guard lines.count == 2, let record = try? JSONDecoder().decode(Self.self, from: lines[1]),
        let claim = try? JSONDecoder().decode(HistoryClaim.self, from: lines[0])
      else {
        throw StartFailure(
          "\(path) is damaged. Delete it, unless this machine is a rehearsal or belongs to a cluster that was replaced")
      }
      self = record
      self.claim = claim
    }
    if replacedBy == nil, MemberData(machine: directory).hasStoodDown { replacedBy = Replacement() }
  }

  public func text() throws -> String {
    let encoder: JSONEncoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    return try [encoder.encode(claim), encoder.encode(self)].map { String(decoding: $0, as: UTF8.self) + "\n" }.joined()
  }

  public func save(directory: String) throws { try SecretFiles(directory: directory).write(Self.fileName, text()) }

  /// The error with which a machine that has stood down refuses to start; nil if it hasn't.
  public func refusal(in directory: String) -> StartFailure? {
    guard let replacedBy else { return nil }
    let (cause, remedy): (String, String) = HistoryAdvice(directory: directory).stoodDown(for: replacedBy)
    return StartFailure("\(cause). \(remedy)")
  }
}

extension HistoryAdvice {
  public init(directory: String) {
    self.init(directory: directory, port: ((try? MachineState(directory: directory)) ?? MachineState()).apiPort)
  }
}

extension MachineState {
  /// All API servers of a cluster have the same port.
  public var apiPort: Int { (workerOf ?? apiServerURL).flatMap { Kubeconfig.Server(url: $0)?.port } ?? 6443 }

  /// The API servers on the machines of the store's other members.
  public var peerServers: [String] {
    (store?.peers ?? []).compactMap { Kubeconfig.Server(url: $0) }
      .map { Kubeconfig.Server(host: $0.host, port: apiPort).description }
  }

  public var virtualServer: String? { network?.virtualIP.map { "https://\($0.urlHost):\(apiPort)" } }

  /// Every API server that a machine knows of, whatever its history, except the virtual IP.
  public func knownServers(in directory: String, _ record: HistoryRecord) -> [String] {
    var servers: [String] = record.formerServers
    servers.merge(record.claim.rivals + [record.replacedBy?.server, record.rejoins].compactMap(\.self))
    servers.merge(peerServers + ServerFile(directory: directory).servers.map(\.description))
    return servers
  }
}

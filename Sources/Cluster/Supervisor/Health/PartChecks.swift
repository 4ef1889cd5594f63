import ClusterPlan
import HealthEvidence
import KubeClient
import Linux
import Machines
import Primitives

extension APIServers {
  var checks: [MachineCheck] { readiness + [keys] }

  /// A running server has its keys in memory, but backups and the next start need the files.
  private var keys: MachineCheck {
    let (directory, signsTokens): (String, Bool) = (shape.directory, shape.options.signsTokens)
    let isExternal: Bool = shape.options.foreignStore != nil
    let disk: BlockingWork = BlockingWork()
    return MachineCheck { _ in
      let problem: String?? = await disk.run(within: MachineCheck.timeout) { () -> String? in
        do {
          try LostKeys.checkFiles(
            in: directory, state: (try? MachineState(directory: directory)) ?? MachineState(), isExternal: isExternal,
            hadAllKeys: true, signsTokens: signsTokens)
          return nil
        } catch {
          // A record cuts a long text in the middle, which would leave only the advice to make a new key.
          let firstSentence: Substring = "\(error)".split(separator: ". ").first ?? ""
          return "are incomplete: \(firstSentence). See 'martlet doctor certificates' there"
        }
      }
      // The check of the data directory reports a disk that hangs.
      return [Attempt("the cluster's keys", problem: problem ?? nil)]
    }
  }

  private var readiness: [MachineCheck] {
    shape.apiPorts.map { port in
      let link: ServerLink = ServerLink(
        to: Kubeconfig.Server(host: "127.0.0.1", port: port), kubeconfig: shape.kubeconfig)
      return MachineCheck { plan in
        let name: String = "the API server at port \(port)"
        switch await link.send("GET", "/readyz") {
        case .failure(let failure): return [Attempt(name, .failed(failure.description))]
        case .success((200, _)) where plan?.unreachedPorts.contains(port) == true:
          return [Attempt(name, .failed("is reached by no other machine: check this machine's firewall"))]
        case .success(let (status, body)):
          let failed: [Substring] = String(decoding: body, as: UTF8.self).split(separator: "\n").filter {
            $0.hasPrefix("[-]")
          }
          let cause: String = failed.first.map { String($0.dropFirst(3)) } ?? "status \(status)"
          return [Attempt(name, problem: status == 200 ? nil : "is not ready: \(cause)")]
        }
      }
    }
  }
}

extension HistoryGate {
  var checks: [MachineCheck] {
    [
      MachineCheck { [watch] _ in
        [Attempt("the store", problem: watch.record.claim.isSplit ? "is split: another history of it serves too" : nil)]
      }
    ]
  }
}

/// The API server asks each member itself, and is not ready without its own.
extension StoreMembers { var checks: [MachineCheck] { [] } }

extension ControlLoops {
  /// The API server watches the leaders' Leases, and the record has the state of the backups. An archive whose disk
  /// hangs reports no error, though, and is overdue only after minutes.
  var checks: [MachineCheck] {
    guard shape.options.snapshotFlags != nil else { return [] }
    let (directory, disk): (String, BlockingWork) = (shape.directory, BlockingWork())
    return [
      MachineCheck { _ in
        let problem: String?? = await disk.run(within: MachineCheck.timeout) {
          let chosen: String? = NodeFiles.text("\(directory)/\(DataDirectory.snapshotFolderFile)")?.nilIfEmpty
          return DiskProbe.problem(writingTo: chosen ?? directory + "/snapshots")
        }
        return [Attempt("the disk of the snapshot directory", problem: problem ?? "doesn't answer")]
      }
    ]
  }
}

/// The nodes' checks run in these networks, and reach these sockets.
extension NodeNetworks { var checks: [MachineCheck] { [] } }
extension IngressSockets { var checks: [MachineCheck] { [] } }

/// These parts serve nothing once they have started.
extension MemberIdentity { var checks: [MachineCheck] { [] } }
extension NodeIdentity { var checks: [MachineCheck] { [] } }
extension SecretsKey { var checks: [MachineCheck] { [] } }
extension KeyOrders { var checks: [MachineCheck] { [] } }
extension RestoredStore { var checks: [MachineCheck] { [] } }
extension RehearsalFence { var checks: [MachineCheck] { [] } }

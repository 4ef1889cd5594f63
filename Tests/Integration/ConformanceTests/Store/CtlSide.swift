import Foundation
import TestKit

extension StoreConformance.CtlCommands {
  static let reads = """
    get "" --prefix -w protobuf
    get "" --prefix -w json
    member list -w protobuf
    member list
    member list -w json
    member list -w json --hex
    role list -w protobuf
    user list -w protobuf
    alarm list -w protobuf
    lease list
    endpoint status
    endpoint status -w table
    endpoint hashkv
    """

  static let commands = """
    put a 1
    put a 2 --prev-kv
    put a 3 --prev-kv -w fields
    put a 3 --prev-kv -w json
    put a 3 -w table
    put "odd \\ key" "<tag> & more"
    get "odd \\ key" -w fields
    get "odd \\ key" -w json
    get a --hex
    get "" --prefix=true --keys-only
    get a --print-value-only -w json
    get a --count-only
    get a --count-only -w fields
    get
    get a b c
    get a --prefix --from-key
    get a b --prefix
    get a --consistency=x
    get a --order=sideways
    get a --sort-by=colour
    get --limit=1 --sort-by=modify --order=descend "" --prefix
    -w json get a
    --user= get a
    --cert=/nowhere get a
    --write-out=fields get a --rev=2
    get a --rev=2 --consistency=s
    get a --rev=1000
    del a b c
    del nothing -w json
    put b 1
    del b --prev-kv -w fields
    put b 1
    del b --prev-kv -w json
    del
    put
    put k v --lease=zz
    put k v --lease=99
    compaction
    compaction x
    compaction 3
    compaction 2
    compac 2
    lease grant
    lease grant x
    lease grant 100 -w json
    lease grant 100 -w fields
    lease grant 100 -w table
    lease list
    lease list x
    lease list -w json
    lease list -w fields
    lease timetolive 1234
    lease timetolive 1234 -w json
    lease timetolive
    lease timetolive xyz
    lease revoke 1234
    lease keep-alive 1234 --once
    lease keep-alive 1234
    member list
    mem li x
    member list -wtable
    -wjson member list
    member list -w json
    member list -w fields
    member add
    member add x
    member add x y
    member add x http://127.0.0.1:1
    member add x --peer-urls=nonsense
    member add x --peer-urls=http://127.0.0.1
    member add x --peer-urls=http://127.0.0.1:1/x
    member remove
    member remove xyz
    member remove 1234
    member update 1234
    member update 1234 --peer-urls=http://127.0.0.1:1
    member promote 1234
    endpoint status -w fields
    endpoint health
    endpoint health -w json
    endpoint health -w table
    endpoint health --cluster
    endp he --cluster true
    endpoint hashkv
    endpoint hashkv -w table
    endpoint hashkv -w json
    endpoint hashkv -w fields
    endpoint hashkv --rev=5
    endpoint hashkv --rev=1000
    alarm list
    alarm list x
    alarm list -w json
    alarm list -w fields
    alarm disarm
    alarm disarm -w json
    defrag
    defrag --cluster
    move-leader
    move-leader xyz
    auth status
    auth status x
    auth enable
    user add
    user add alice:secret
    user add alice:secret -w json
    user add bob --new-user-password=b -w json
    user add carol --no-password -w fields
    user add :x
    user list
    user list -w json
    user get alice
    user get alice -w json
    user get nobody
    user grant-role alice
    user grant nobody nothing
    user grant-role alice nothing
    role add
    role add r
    role add s -w json
    role list -w json
    role list -w fields
    role grant-permission r
    role grant-permission r sometimes a
    role grant-permission r read a
    role grant-permission r write a b
    role grant-permission r readwrite "" --prefix
    role grant-permission r read a --prefix --from-key
    role grant-permission r read a b --prefix
    role get r
    role get r -w json
    role get r -w fields
    role revoke-permission r a b
    role revoke-permission r "" --prefix
    role revoke-permission r a
    user grant-role alice r
    user get alice --detail
    user revoke-role alice r
    role delete r
    role delete r
    user delete alice -w json
    user delete alice
    elect
    elect e
    elect e p -l
    lock
    lock l true
    lock l false
    lock l no-such-program
    make-mirror
    snapshot save
    txn x
    watch b a
    get a -w nonsense
    version x
    """
}

extension StoreConformance {
  /// A cluster and the client that drives it.
  struct CtlSide {
    let program: Program
    let prefix: [String]
    let cluster: StoreCluster

    init(_ program: Program, _ prefix: [String], _ cluster: StoreCluster) {
      self.program = program
      self.prefix = prefix
      self.cluster = cluster
    }

    func outcome(_ command: GoldenCommand) throws -> Program.Outcome {
      try program.run(
        prefix + [command.name] + command.arguments,
        environment: ["ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": cluster.endpoints], seconds: 20)
    }

    /// What the command printed, and how it ended; what differs between any two clusters is masked.
    func run(_ command: GoldenCommand) throws -> String {
      let outcome = try outcome(command)
      let errors = outcome.errors.split(separator: "\n", omittingEmptySubsequences: false)
        .filter { !$0.hasPrefix(#"{"level":"#) }.joined(separator: "\n")
      var text = outcome.output + errors + "exit \(outcome.status)"
      text.replace(
        /"(cluster_id|member_id|raft_term|ID|id|leader|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse)":[0-9]+/
      ) {
        "\"\($0.1)\":*"
      }
      text.replace(
        /"(ClusterID|MemberID|RaftTerm|ID|Leader|RaftIndex|RaftAppliedIndex|DBSize)" : [0-9]+/
      ) {
        "\"\($0.1)\" : *"
      }
      text.maskIDs()
      text.replace(/[0-9.]+(µs|ms)/) { _ in "TOOK" }
      text.replace(/"took":"[^"]*"/) { _ in "\"took\":*" }
      // Behind the ids, one of which may have the same digits in it.
      for member in cluster.members {
        text = text.replacingOccurrences(of: "\(member.clientPort)", with: "PORT1")
          .replacingOccurrences(of: "\(member.peerPort)", with: "PORT2")
      }
      // What etcdctl 3.5 doesn't know yet, and what we call ourselves.
      text.replace(/,"hash_revision":[0-9]+/) { _ in "" }
      text.replace(/etcdctl version: [0-9.]+/) { _ in "etcdctl version: *" }
      text.replace(/[ -]{3,}/) { _ in "   " }
      return text
    }
  }
}

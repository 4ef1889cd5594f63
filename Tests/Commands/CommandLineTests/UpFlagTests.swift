import ArgumentParser
import DeclaredFlags
import Machines
import OrchestratorCommands
import Testing

@testable import ClusterCommands

@Suite struct UpFlagTests {
  @Test(arguments: [
    ("--node-label=node-role.kubernetes.io/master=", "kubectl label"), ("--node-labels=a=b c", "a valid label"),
    ("--node-taint=a=b", "must end in"), ("--node-taint=a=b:NoExecute,a:NoExecute", "twice"),
    ("--max-pods=0", "1 to"), ("--tls-san=https://a", "neither"), ("--resolv-conf=here", "absolute"),
    ("--resolv-conf=/no/such/file", "No such file"), ("--stub-domain=corp", "must be like"),
    ("--cluster-cidr=10.1.2.3/16", "such as 10.1.0.0/16"), ("--cluster-cidr=10.1.0.0/16,10.2.0.0/16", "an IPv6"),
    ("--cluster-cidr=10.1.0.0/25", "8 to 24"), ("--service-cidr=127.0.0.0/16", "reserved"),
    ("--service-cidr=fd00::/48", "64 to 125"), ("--node-ip=fe80::1", "routable"), ("--node-external-ip=a", "address"),
    ("--node-ip=10.0.0.1,10.0.0.2", "one of each"), ("--pod-network=wire", "routes"),
  ])
  func aWrongValueIsRefusedBeforeAnythingStarts(flag: String, reason: String) {
    let error = #expect(throws: (any Error).self) { try UpOptions(UpCommand.parse([flag])) }
    #expect(String(describing: error).contains(reason))
  }

  @Test func aSupervisedNodePassesItsDNSFlagsToBothServers() throws {
    let stub = ["--stub-domain", "corp=10.0.0.1"]
    let words = SupervisedNode.normalise(["node", "--supervise", "--max-pods=3"] + stub) { false }
    let options = try UpOptions(UpCommand.parse(Array(words.dropFirst())))
    let passed = ["--stub-domain=corp=10.0.0.1"]
    #expect(options.extra["node"] == ["--max-pods=3"] + passed && options.extra["dns"] == passed)
  }

  @Test func aSupervisedNodeTakesTheFlagsOfUpAndOfTheAgent() throws {
    let line =
      "node --supervise --expose-metrics --address 10.0.0.1 --port 1 --service-cidr=10.9.0.0/16 --pod-max-pids -1 "
      + "--path-probes false --node-labels a=b,c=d --node-labels e=f --stop-pods-on-exit"
    let words = SupervisedNode.normalise(line.split(separator: " ").map(String.init)) { false }
    let options = try UpOptions(UpCommand.parse(Array(words.dropFirst())))
    #expect(options.flags.exposeMetrics && !options.flags.keepPods && options.flags.advertiseAddress == "10.0.0.1")
    #expect(
      options.extra["node"]?.joined(separator: " ")
        == "--port 1 --service-cidr=10.9.0.0/16 --node-labels=a=b,c=d --node-labels=e=f --pod-max-pids=-1 "
        + "--path-probes=false")
  }

  @Test func everyFlagThatReflectionFindsIsTheParsers() {
    let help = Set(UpCommand.helpMessage(includeHidden: true).split { $0.isWhitespace || $0 == "," })
    #expect(UpCommand.declaredFlags.count > 80)
    #expect(UpCommand.declaredFlags.keys.filter { !help.contains("--\($0)") } == [])
  }
}

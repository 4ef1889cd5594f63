import Foundation
import TestKit
import Testing

extension LocalClusterFixture {
  /// A `hostNetwork` pod that runs as root can't read the cluster's keys: not its first process, not `kubectl exec`,
  /// and not `kubectl port-forward`, whose connection the node agent makes.
  func checkThatPodsAreGuestsOfTheStore() throws {
    guard StoreCluster.Implementation.ofOrchestrator == .martlet else {
      return reportSkip(of: "The check of pods' access to the store", because: "the store is etcd")
    }
    let port = storePorts[0]
    let range = #"{"key":"\#(Data("/registry/namespaces/default".utf8).base64EncodedString())"}"#
    func curl(_ port: Int) throws -> String {
      try Program(path: "/usr/bin/curl").run(["-si", "-d", range, "http://127.0.0.1:\(port)/v3/kv/range"]).output
    }
    #expect(try curl(port).contains("kvs"))
    // A web page gets not even the keys that guests may read.
    for (header, status) in [("Origin: https://page.test", "403"), ("Host: page.test", "421")] {
      let answer = try Program(path: "/usr/bin/curl").run([
        "-si", "-H", header, "-d", #"{"key":"YQ=="}"#, "http://127.0.0.1:\(port)/v3/kv/range",
      ])
      #expect(answer.output.hasPrefix("HTTP/1.1 \(status)"), "\(answer.output)")
    }

    let read = "wget -O - --post-data '\(range)' http://127.0.0.1:\(port)/v3/kv/range 2>&1"
    try kubectl(
      "run", "guest", "--image=busybox", "--image-pull-policy=IfNotPresent",
      #"--overrides={"spec":{"hostNetwork":true}}"#, "--command", "--", "sh", "-c", "\(read); exec sleep 600")
    try eventually("the pod is refused") { try kubectl("logs", "guest").contains("403 Forbidden") }
    try eventually("exec is refused") {
      try kubectl("exec", "guest", "--", "sh", "-c", read + "; true").contains("403 Forbidden")
    }
    let local = try Loopback.freePort()
    let forward = try follow("port-forward", "guest", "\(local):\(port)")
    try eventually("port-forward is refused") { try curl(local).contains("403 Forbidden") }
    forward.kill()
    try kubectl("delete", "pod", "guest", "--grace-period=1")
  }
}

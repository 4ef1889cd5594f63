import TestKit
import Testing

extension StoreConformance {
  @Suite(.needs("martlet", "etcdctl")) struct Logins {
    @Test func leasesAreGrantedWhileUsersAreAdded() throws {
      let cluster = try StoreCluster(members: 1)
      let script = """
        ctl() { "$0" --user root:secret "$@"; }
        "$0" user add root:secret && "$0" user grant-role root root && "$0" auth enable || exit
        for number in $(seq 20); do ctl user add "user-$number" --no-password; done &
        for number in $(seq 20); do ctl lease grant 60; done
        wait
        """
      let outcome = try Program(path: "/bin/sh").run(
        ["-c", script, try #require(Peers.etcdctl).path], environment: ["ETCDCTL_ENDPOINTS": cluster.endpoints],
        seconds: 120)
      let lines = outcome.output.split(separator: "\n")
      #expect(lines.count { $0.hasPrefix("lease ") } == 20 && lines.count { $0.hasPrefix("User user-") } == 20)
      #expect(!outcome.errors.contains("revision of auth store is old"))
      #expect(cluster.stop(0) == 0)
    }
  }
}

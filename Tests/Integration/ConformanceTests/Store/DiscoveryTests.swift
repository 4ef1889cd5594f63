import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

extension StoreConformance {
  /// Members and endpoints by DNS, as etcd's "Clustering Guide" sets them up: a name server, three members and the
  /// clients in a network namespace of their own, in which the system's resolver asks that server.
  @Suite(.serialized, .needs("root", "python-clients", "etcdctl"))
  struct DiscoveryByName {
    @Test("A cluster finds itself by SRV records, and clients find the cluster")
    func records() throws {
      let outcome = try run(
        """
        for i in 0 1 2; do start m$i $i; done
        await "$ctl endpoint health --cluster"
        $ctl put greeting hello
        $etcdctl get greeting
        $ctl get greeting -w json --discovery-srv-name blue 2>&1 | sed 's/^Error: //'
        # A member tells its name by the log, once it serves.
        named() { test "$($ctl member list | grep -c ', started, m')" = 3; }
        await named
        $ctl member list | cut -d, -f3,4,5 | sort
        $ctl endpoint status | cut -d, -f1 | sort
        $ctl --insecure-discovery=false get greeting 2>&1 | sed 's/:[0-9]*"/:*"/' | grep m0
        # One that comes back knows the members, and needs no such records any more.
        kill $names; wait $names
        name $(for i in 0 1 2; do echo m$i.cluster.test=127.0.0.1; done)
        stop 2; start m2 2
        await "$martlet ctl --command-timeout 1s --endpoints 127.0.0.1:32379 endpoint health"
        echo back
        """)
      #expect(
        outcome == """
          OK
          greeting
          hello
          dns lookup errors: lookup _etcd-client-ssl-blue._tcp.cluster.test: no such host and lookup _etcd-client-blue._tcp.cluster.test: no such host
           m0, http://m0.cluster.test:2380, http://127.0.0.1:2379
           m1, http://m1.cluster.test:22380, http://127.0.0.1:22379
           m2, http://m2.cluster.test:32380, http://127.0.0.1:32379
          http://m0.cluster.test:2379
          http://m1.cluster.test:22379
          http://m2.cluster.test:32379
          ignoring discovered insecure endpoint "http://m0.cluster.test:*"
          back

          """)
    }

    @Test("A member that the records don't name doesn't start, nor one with two lists of members")
    func refused() throws {
      let outcome = try run(
        """
        $martlet store --name x --data-dir $folder/x --discovery-srv cluster.test \\
          --initial-advertise-peer-urls http://127.0.0.1:9 --listen-peer-urls http://127.0.0.1:9 2>&1 || echo "status $?"
        $martlet store --name x --data-dir $folder/x --discovery-srv nowhere.test 2>&1 || echo "status $?"
        $martlet store --data-dir $folder/x --discovery-srv cluster.test --discovery-srv-name blue 2>&1 | sed 's/^/- /'
        $martlet store --name x --data-dir $folder/x --discovery-srv cluster.test \\
          --initial-cluster x=http://localhost:2380 2>&1 || echo "status $?"
        """)
      let lines = outcome.split(separator: "\n").filter { $0.hasPrefix("martlet:") || $0.hasPrefix("status") }
      #expect(
        lines == [
          "martlet: cannot find local member \"x\" in SRV records of cluster.test: none resolves to http://127.0.0.1:9 (--initial-advertise-peer-urls)",
          "status 1",
          "martlet: cannot find the members by --discovery-srv nowhere.test: dns lookup errors: lookup _etcd-server-ssl._tcp.nowhere.test: no such host and lookup _etcd-server._tcp.nowhere.test: no such host",
          "status 1",
          "martlet: multiple discovery or bootstrap flags are set: --initial-cluster and --discovery-srv both specify the members",
          "status 2",
        ], "\(outcome)")
      #expect(outcome.contains("lookup _etcd-server-blue._tcp.cluster.test"), "\(outcome)")
    }

    /// Runs a script in namespaces of its own, in which `cluster.test` has three members.
    private func run(_ body: String) throws -> String {
      let folder = TestFolder()
      let names = (0..<3).flatMap { index in
        let port = [2379, 22379, 32379][index]
        return [
          "_etcd-client._tcp.cluster.test=\(index),1,\(port),m\(index).cluster.test",
          "_etcd-server._tcp.cluster.test=0,0,\(port + 1),m\(index).cluster.test",
          "m\(index).cluster.test=127.0.0.1",
        ]
      }
      let script = """
        folder=\(folder.path)
        martlet=\(Peers.martlet!.path)
        ctl="$martlet ctl --discovery-srv cluster.test"
        etcdctl="\(Peers.etcdctl!.path) --discovery-srv cluster.test"
        ip link set lo up
        echo nameserver 127.0.0.1 > $folder/resolv.conf
        mount --bind $folder/resolv.conf /etc/resolv.conf
        name() {
          \(Peers.python!.path) \(PythonClient.folder)/name_server.py "$@" &
          names=$!
          for _ in $(seq 100); do getent hosts m0.cluster.test >/dev/null && break; sleep 0.1; done
        }
        name \(names.joined(separator: " "))
        trap 'kill $names $(cat $folder/*.pid) 2>/dev/null' EXIT
        await() { for _ in $(seq 150); do $1 >/dev/null 2>&1 && return; sleep 0.1; done; echo "never: $1"; }
        start() {
          port=$(($2 * 10000 + 2379 + ($2 > 0) * 10000))
          $martlet store --name $1 --data-dir $folder/$1 --discovery-srv cluster.test --log-level error \\
            --listen-client-urls http://127.0.0.1:$port --advertise-client-urls http://127.0.0.1:$port \\
            --listen-peer-urls http://127.0.0.1:$((port + 1)) \\
            --initial-advertise-peer-urls http://127.0.0.1:$((port + 1)) &
          echo $! > $folder/$2.pid
        }
        stop() { kill $(cat $folder/$1.pid); wait $(cat $folder/$1.pid); }
        \(body)
        """
      try script.write(toFile: "\(folder.path)/script", atomically: true, encoding: .utf8)
      let outcome = try Program(path: "/usr/bin/unshare").run(
        ["-m", "-n", "--propagation", "private", "bash", "\(folder.path)/script"],
        environment: ["ETCDCTL_API": "3"], seconds: 90)
      return outcome.output
    }
  }
}

import Foundation
import TestKit
import Testing

/// Storage that outlives pods, through kubectl: a database's pod dies, its successor finds what it wrote.
@Suite(.serialized, .needs("cluster"))
struct VolumeTests {
  private static let database = """
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      serviceName: db
      replicas: 2
      podManagementPolicy: Parallel
      selector: {matchLabels: {app: db}}
      template:
        metadata: {labels: {app: db}}
        spec:
          terminationGracePeriodSeconds: 0
          containers:
          - name: main
            image: busybox
            imagePullPolicy: IfNotPresent
            command: [sh, -c, "echo started >> /data/log; exec sleep 1000"]
            volumeMounts: [{name: data, mountPath: /data}]
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}

    """
  private static let scratch = """
    apiVersion: v1
    kind: Pod
    metadata: {name: scratch}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: main
        image: busybox
        imagePullPolicy: IfNotPresent
        command: [sh, -c, "echo own > /own/file; exec sleep 1000"]
        volumeMounts: [{name: own, mountPath: /own}]
      volumes:
      - name: own
        ephemeral:
          volumeClaimTemplate:
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}

    """

  @Test("What a StatefulSet's pod has written is there for its successor, on the node where it lies")
  func claims() throws {
    let cluster = try LocalClusterFixture(nodes: 2)
    defer { cluster.stop() }
    func directories() -> [String] {
      FileManager.default.enumerator(atPath: cluster.directory)?.compactMap { $0 as? String }
        .filter { $0.contains("/volumes/pvc-") && !$0.contains("/pods/") && $0.hasSuffix("/log") } ?? []
    }
    try cluster.apply(Self.database)
    try cluster.kubectl("rollout", "status", "statefulset/db", "--timeout=60s")
    #expect(
      try cluster.kubectl("get", "pvc", "-o", "jsonpath={.items[*].status.phase}") == "Bound Bound")
    try cluster.eventually("both have written") { directories().count == 2 }
    let node = try cluster.kubectl("get", "pod", "db-0", "-o", "jsonpath={.spec.nodeName}")

    try cluster.kubectl("delete", "pod", "db-0", "--timeout=30s")
    try cluster.eventually("the next pod runs, and has both lines") {
      try cluster.outcome(["exec", "db-0", "--", "cat", "/data/log"], [:]).output == "started\nstarted\n"
    }
    #expect(try cluster.kubectl("get", "pod", "db-0", "-o", "jsonpath={.spec.nodeName}") == node)

    // A claim in use stays; once nobody uses it, it goes, and the directory with it.
    try cluster.kubectl("delete", "pvc", "data-db-1", "--wait=false")
    #expect(try cluster.kubectl("get", "pvc", "data-db-1").contains("Terminating"))
    try cluster.kubectl("delete", "statefulset", "db", "--timeout=30s")
    try cluster.eventually("one claim, volume and directory are left") {
      try cluster.kubectl("get", "pvc,pv", "-o", "name").split(separator: "\n").count == 2
        && directories().count == 1
    }

    // An ephemeral volume goes with its pod.
    try cluster.apply(Self.scratch)
    try cluster.kubectl("wait", "--for=condition=Ready", "pod/scratch", "--timeout=60s")
    #expect(try cluster.kubectl("get", "pvc", "scratch-own", "-o", "jsonpath={.status.phase}") == "Bound")
    try cluster.kubectl("delete", "pod", "scratch", "--timeout=30s")
    try cluster.eventually("its claim is gone") {
      try cluster.kubectl("get", "pvc", "scratch-own", "--ignore-not-found").isEmpty
    }

    // A claim that this storage can't serve says why.
    try cluster.apply(
      """
      apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: lonely}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}

      """)
    try cluster.eventually("a claim without a pod says that it waits") {
      try cluster.kubectl("describe", "pvc", "lonely").contains("waiting for first consumer")
    }
  }
}

import Containers
import HTTP1Client
import KubeAPI
import Testing

@testable import NodeAgent

/// The rules of probes that need neither a server nor a clock.
@Suite struct ProbeRuleTests {
  private func settings(period: Int64 = 10, delay: Int64 = 0) -> ProbeSettings {
    var settings = ProbeSettings(["tcpSocket": ["port": 1]], ports: [])!
    (settings.periodSeconds, settings.initialDelaySeconds) = (period, delay)
    return settings
  }

  private func request(_ path: String, _ headers: KeyValuePairs<String, String> = [:]) -> HTTPHandlerRequest {
    let get = ContainerHandler.HTTPGet(
      port: .init(text: "81", number: 81), path: path, headers: headers.map { .init(name: $0.key, value: $0.value) })
    return HTTPHandlerRequest(get, address: "pod", port: 81, userAgent: "probe")
  }

  @Test func `probes tick from the pod's start`() {
    let cases: [(podAge: Int, containerAge: Int, delay: Int64, first: Int)] = [
      (0, 0, 0, 10), (1, 0, 0, 9), (1, 0, 5, 9), (1, 0, 30, 39), (27, 0, 0, 3), (904, 900, 30, 6), (-99, -99, 15, 20),
    ]
    for (podAge, containerAge, delay, first) in cases {
      var schedule = ProbeSchedule(
        settings(delay: delay), podAge: .seconds(podAge), containerAge: .seconds(containerAge), awaitsReadiness: false)
      var times: [Duration] = [schedule.due]
      for duration in [1, 35, 1] {
        schedule.probed(at: schedule.due + .seconds(duration), isSuccess: false, awaitsReadiness: false)
        times.append(schedule.due)
      }
      let expected: [Duration] = [0, 10, 45, 55].map { .seconds(first + $0) }
      #expect(times == expected)
    }
  }

  /// In `results`, F is a failure, S a success below the threshold, and R one that makes the container ready.
  @Test func `an unready container is probed early`() {
    let cases: [(period: Int64, delay: Int64, results: String, times: [Int64])] = [
      (10, 0, "RRR", [0, 10, 20]), (10, 0, "FRR", [0, 1, 11]), (10, 0, "FFFF", [0, 1, 2, 12]),
      (10, 0, "SSR", [0, 1, 11]), (10, 14, "FF", [21, 31]), (300, 0, "FFFRR", [0, 1, 2, 62, 362]),
    ]
    for (period, delay, results, expected) in cases {
      var schedule = ProbeSchedule(
        settings(period: period, delay: delay), podAge: .seconds(4), containerAge: .zero, awaitsReadiness: true)
      let times: [Int64] = results.map { result in
        defer { schedule.probed(at: schedule.due, isSuccess: result != "F", awaitsReadiness: result != "R") }
        return schedule.due.components.seconds
      }
      #expect(times == expected)
    }
  }

  @Test func `a change of the pod brings a probe forward, but not into the initial delay`() {
    var schedule = ProbeSchedule(settings(delay: 5), podAge: .zero, containerAge: .zero, awaitsReadiness: true)
    for seconds in [4, 6] { schedule.expedite(at: .seconds(seconds)) }
    #expect(schedule.due == .seconds(6))
  }

  @Test func `an error neither counts nor interrupts a run of results`() {
    let id = ContainerID(rawValue: "c")
    var (tracker, probe) = (ProbeTracker(), settings())
    probe.successThreshold = 2
    tracker.follow(id, [.readiness: probe], recorded: .null)
    let outcomes: [Character: ProbeTracker.Outcome] = ["S": .success, "F": .failure(""), "E": .unknown("")]
    let verdicts: [Character] = "SFSESFFSFFEEF".map {
      _ = tracker.record(.readiness, of: id, name: "c", outcomes[$0]!)
      return tracker.isReady(id) ? "R" : "-"
    }
    #expect(String(verdicts) == "----RRRRRRRR-")
    let event = tracker.record(.readiness, of: id, name: "c", .unknown("why"))
    #expect(event?.message == "Readiness probe errored and resulted in unknown state: why")
  }

  @Test func `a command gets the literal values of variables`() {
    let variables: [Value] = [["name": "A", "value": "old"], ["name": "A", "value": "$(B)"], ["name": "B"]]
    let probe = ProbeSettings(["exec": ["command": ["$(A),$(B),$(C),$$(A)"]]], ports: [], variables: variables)
    #expect(probe?.handler == .execute(["$(B),,$(C),$(A)"]))
  }

  @Test func `redirects are resolved, and followed on the same host`() {
    let cases: [(status: Int, location: String, next: String?)] = [
      (301, "x", "http://pod:81/a/x Host"), (302, "../../x/.?r=../", "http://pod:81/x/?r=../ Host"),
      (303, "?r", "http://pod:81/a/b?r Host"), (307, "//pod:82", "http://pod:82/ Host"),
      (308, "https://pod/x y#z", "https://pod:443/x%20y User-Agent"), (302, "/", "http://pod:81/ Host"),
      (302, "//other/", nil), (302, "", nil), (300, "/x", nil), (201, "/x", nil),
    ]
    for (status, location, expected) in cases {
      var next: HTTPHandlerRequest = request("http://ignored:1/a/b?q=/", ["Host": "shop"])
      let isFollowed: Bool = next.follow(status: status, location: location)
      let found: String? = isFollowed ? "\(next.target) \(next.headers[0].name)" : nil
      #expect(found == expected)
    }
  }

  @Test func `empty default headers are left out, and credentials without TLS`() {
    var plain = request("", ["accept": "", "User-Agent": "", "Host": "", "A": "", "A": "2", "AUTHORIZATION": "secret"])
    plain.dropTLS()
    let lines: [String] = plain.headers.map { "\($0.name)=\($0.value)" }
    #expect(lines == ["A=", "A=2", "Connection=close"])
  }

  @Test func `a redirect's Referer is the last URL, unless the manifest has one or TLS ends`() {
    for (own, expected) in [("", ["http://pod:81/a?b", "https://pod:1/", ""]), ("mine", ["mine", "mine", "mine"])] {
      var next: HTTPHandlerRequest = request("/a?b", ["Referer": own])
      let found: [String] = ["https://pod:1/", "c", "http://pod/"].map { location in
        _ = next.follow(status: 302, location: location)
        return next.headers.filter { $0.name == "Referer" }.map(\.value).joined()
      }
      #expect(found == expected)
    }
  }

  @Test func `liveness waits for its tick after the startup probe, and a terminating pod gets only readiness`() {
    var tracker = ProbeTracker()
    let id = ContainerID(rawValue: "c")
    tracker.follow(id, [.startup: settings(), .liveness: settings(), .readiness: settings()], recorded: .null)
    _ = tracker.record(.startup, of: id, name: "c", .success)
    let kinds: [[String]] = [false, true].map { tracker.active(id, isLeaving: $0).map { $0.0.rawValue }.sorted() }
    #expect(kinds == [["liveness", "readiness"], ["readiness"]])
    let liveness = ProbeSchedule(settings(), podAge: .seconds(13), containerAge: .seconds(12), awaitsReadiness: false)
    #expect(liveness.due == .seconds(7))
  }

  @Test func `only successful probes are timed, in one series for a pod's name`() {
    var metrics = ProbeMetrics()
    let pod = PodManifest(json("{'metadata':{'name':'p','namespace':'n'}}"))
    for outcome in [ProbeTracker.Outcome.success, .warning(""), .failure(""), .unknown("")] {
      metrics.record(.liveness, outcome, .milliseconds(250), container: "c", of: pod)
    }
    let sums = ProbeMetrics.page(of: [metrics, metrics]).split(separator: "\n").filter { $0.contains("_sum") }.joined()
    #expect(
      sums == #"prober_probe_duration_seconds_sum{container="c",namespace="n",pod="p",probe_type="Liveness"} 0.5"#)
  }
}

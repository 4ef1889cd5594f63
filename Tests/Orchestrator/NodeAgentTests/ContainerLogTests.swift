import Foundation
import HTTPServer
import KubeAPI
import TestKit
import Testing

@testable import Containers
@testable import Linux
@testable import NodeAgent

@Suite("Container logs") struct ContainerLogTests {
  private let time = Timestamp(secondsSinceEpoch: 1_800_000_000, nanoseconds: 5)

  /// Writes pieces of output and returns the log's path.
  private func write(_ pieces: [(ContainerLog.Stream, String)], ends: Bool = true) throws -> String {
    let path = NSTemporaryDirectory() + "martlet-log-\(UUID().uuidString)"
    var log = try ContainerLog(path)
    for (index, (stream, text)) in pieces.enumerated() {
      Array(text.utf8).withUnsafeBytes {
        log.append($0, stream, at: time.adding(.seconds(index)))
      }
    }
    if ends { log.finish(at: time.adding(.seconds(pieces.count))) }
    return path
  }

  private func read(_ path: String, _ query: String = "") throws -> String {
    let target = try #require(RequestTarget("/containerLogs/n/p/c" + query))
    var reader = try ContainerLogReader(path, try LogOptions(target, now: time))
    var output: [UInt8] = []
    while let piece = try reader.next() {
      output += piece
      if reader.isExhausted { break }
    }
    return String(decoding: output, as: UTF8.self)
  }

  @Test func `the format is the CRI's`() throws {
    let path = try write([(.output, "one\ntw"), (.error, "oops\n"), (.output, "o\nrest")])
    let text = try String(contentsOfFile: path, encoding: .utf8)
    #expect(
      text == """
        2027-01-15T08:00:00.000000005Z stdout F one
        2027-01-15T08:00:01.000000005Z stderr F oops
        2027-01-15T08:00:02.000000005Z stdout F two
        2027-01-15T08:00:03.000000005Z stdout P rest

        """)
    #expect(try read(path) == "one\noops\ntwo\nrest")
  }

  @Test func `long lines are cut into records and read back whole`() throws {
    let line = String(repeating: "x", count: 3 * ContainerLog.lineBytes + 7)
    let path = try write([(.output, line + "\nshort\n")])
    let records = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
    #expect(records.map { $0.split(separator: " ")[2] } == ["P", "P", "P", "F", "F"])
    #expect(try read(path) == line + "\nshort\n")
    #expect(try read(path, "?tailLines=2") == line + "\nshort\n")
    #expect(try read(path, "?tailLines=1") == "short\n")
    #expect(try read(path, "?timestamps=true").split(separator: "\n").count == 2)
  }

  @Test func `tails of every length`() throws {
    let lines = (0..<5_000).map { "line \($0)" + String(repeating: ".", count: $0 % 90) }
    let path = try write(lines.map { (.output, $0 + "\n") })
    for count in [0, 1, 2, 77, 700, 701, 702, 4_999, 5_000, 5_001] {
      let expected = lines.suffix(count).map { $0 + "\n" }.joined()
      #expect(try read(path, "?tailLines=\(count)") == expected, "\(count)")
    }
  }

  @Test func `a tail doesn't grow with its log, unless it is followed`() throws {
    for (query, expected) in [("", "b\n"), ("&follow=true", "b\nc\nd\n")] {
      let path = try write([(.output, "a\n"), (.output, "b\n")])
      let target = try #require(RequestTarget("/x?tailLines=1" + query))
      var reader = try ContainerLogReader(path, try LogOptions(target, now: time))
      let file = try #require(FileHandle(forWritingAtPath: path))
      try file.seekToEnd()
      try file.write(
        contentsOf: Data("2027-01-15T08:00:02Z stdout F c\n2027-01-15T08:00:03Z stdout F d\n".utf8))
      let output = try reader.next()
      #expect(String(decoding: output ?? [], as: UTF8.self) == expected)
    }
  }

  @Test func `limits in time and bytes`() throws {
    let path = try write([(.output, "a\n"), (.output, "b\n"), (.output, "c\n")])
    #expect(try read(path, "?limitBytes=3") == "a\nb")
    #expect(try read(path, "?sinceTime=2027-01-15T08:00:01Z") == "b\nc\n")
    #expect(
      try read(path, "?timestamps=true&tailLines=1") == "2027-01-15T08:00:02.000000005Z c\n")
  }

  @Test(arguments: [
    "?tailLines=-1", "?tailLines=x", "?limitBytes=0", "?sinceSeconds=0",
    "?sinceTime=yesterday",
  ])
  func `parameters that make no sense are errors`(query: String) throws {
    let target = try #require(RequestTarget("/x" + query))
    #expect(throws: StatusError.self) { try LogOptions(target, now: time) }
  }

  @Test func `a large log gives way to a new one, or grows on where there can be none`() throws {
    let folder = TestFolder()
    let path = folder.path + "/0.log"
    var log = try ContainerLog(path)
    let line = [UInt8](repeating: UInt8(ascii: "x"), count: 999) + [UInt8(ascii: "\n")]
    let half = Array([[UInt8]](repeating: line, count: ContainerLog.Rotation().fileBytes / 2_000).joined())
    func size() -> Int {
      var info = stat()
      return stat(path, &info) == 0 ? Int(info.st_size) : -1
    }
    // Nothing can be made under the name that the next file has at first.
    try Disk.makeDirectories(path + "~")
    half.withUnsafeBytes { for second in 0..<2 { log.append($0, .output, at: time.adding(.seconds(second))) } }
    let full = size()
    #expect(full >= ContainerLog.Rotation().fileBytes)
    #expect(ContainerLog.oldFiles(of: path) == [])
    try Disk.removeTree(path + "~")
    half.withUnsafeBytes { log.append($0, .output, at: time.adding(.seconds(2))) }
    #expect(size() == 0)
    #expect(ContainerLog.oldFiles(of: path).count == 1)
    half.withUnsafeBytes { log.append($0, .output, at: time.adding(.seconds(3))) }
    #expect(size() == full / 2)
  }

  /// Each line fills a file, so the reader is five rotations behind, and its own file is deleted.
  @Test(arguments: [(5, "0 1 2 3 4"), (4, "0 2 3 4")])
  func `a follower that pauses reads every file that is kept`(files: Int, expected: String) throws {
    let folder = TestFolder()
    let path = folder.path + "/0.log"
    var rotation = ContainerLog.Rotation()
    (rotation.fileBytes, rotation.files) = (1, files)
    var log = try ContainerLog(path, rotation: rotation)
    var reader = try ContainerLogReader(path, try LogOptions(#require(RequestTarget("/x?follow=True")), now: time))
    for line in 0..<5 {
      Array("\(line)\n".utf8).withUnsafeBytes { log.append($0, .output, at: time.adding(.seconds(line))) }
    }
    var output: [UInt8] = []
    while let piece = try reader.next() { output += piece }
    #expect(String(decoding: output, as: UTF8.self).split(separator: "\n").joined(separator: " ") == expected)
  }

  private func append(_ text: String, to log: inout ContainerLog, after seconds: Int) {
    Array(text.utf8).withUnsafeBytes { log.append($0, .output, at: time.adding(.seconds(seconds))) }
  }

  @Test func `a rotation hides nothing, and a short job loses nothing`() throws {
    let folder: TestFolder = TestFolder()
    let path: String = folder.path + "/0.log"
    var rotation: ContainerLog.Rotation = ContainerLog.Rotation()
    (rotation.fileBytes, rotation.files) = (1, 3)
    var log: ContainerLog = try ContainerLog(path, rotation: rotation, start: time)
    for (second, text) in ["a\nb\n", "c\n", "d\ne\n", "f\n"].enumerated() { append(text, to: &log, after: second) }
    #expect(try read(path) == "a\nb\nc\nd\ne\nf\n")
    #expect(try read(path, "?tailLines=0") == "")
    #expect(try read(path, "?tailLines=2") == "e\nf\n")
    #expect(try read(path, "?tailLines=5") == "b\nc\nd\ne\nf\n")
    #expect(try read(path, "?tailLines=9&limitBytes=3") == "a\nb")
    #expect(TerminationMessage.read(file: path + "-missing", log: path) == "a\nb\nc\nd\ne\nf\n")
    #expect(ContainerLog.diskUsage(of: path).files == 5)
    append("g\n", to: &log, after: 10)
    #expect(try read(path) == "f\ng\n")
    try Disk.write(Array("not a F record\n".utf8), to: path + ".1.gz")
    unlink(path)
    #expect(try read(path) == "f\ng\n")
  }

  @Test(arguments: ["/c/0.log", "/c"]) func `a deleted log is written again`(deleted: String) throws {
    let folder: TestFolder = TestFolder()
    let path: String = folder.path + "/c/0.log"
    try Disk.makeDirectories(folder.path + "/c")
    var log: ContainerLog = try ContainerLog(path)
    append("old\n", to: &log, after: 0)
    var follower: ContainerLogReader = try ContainerLogReader(path, LogOptions())
    try Disk.removeTree(folder.path + deleted)
    append("new\n", to: &log, after: 1)
    #expect(try read(path) == "new\n")
    var followed: [UInt8] = []
    while let piece: [UInt8] = try follower.next() { followed += piece }
    #expect(followed == Array("old\nnew\n".utf8))
  }

  @Test func `a terminal's line ends become plain ones`() throws {
    let path: String = try write([(.output, "a\r\nb\r"), (.output, "\n10%\r20%\r\r\n")])
    #expect(Array(try read(path).utf8) == Array("a\nb\n10%\r20%\r\n".utf8))
  }

  @Test func `containerd's times are shown in UTC with nine digits`() throws {
    let folder: TestFolder = TestFolder()
    try Disk.write(Array("2027-01-15T09:00:02.5+01:00 stdout F a\n".utf8), to: folder.path + "/0.log")
    #expect(try read(folder.path + "/0.log", "?timestamps=true") == "2027-01-15T08:00:02.500000000Z a\n")
  }

  @Test func `an earlier pod of the same name does not answer for its successor`() {
    let namesakes: [SandboxStatus] = [("new", 0, 5), ("old", 1, 0)].map { (uid: String, attempt: Int, second: Int) in
      SandboxStatus(
        id: SandboxID(rawValue: uid), podUID: uid, podName: "db-0", podNamespace: "default", attempt: attempt,
        isReady: true, createdAt: time.adding(.seconds(second)), address: nil, containers: [])
    }
    func chosen(_ object: Value?) -> [String] { AgentServer.sandboxes(of: object, among: namesakes).map(\.podUID) }
    #expect(chosen(["metadata": ["uid": "new"]]) == ["new"])
    #expect(chosen(["metadata": ["uid": "starting"]]) == [])
    let mirror: Value = ["metadata": ["uid": "mirror", "annotations": [StaticManifest.mirrorAnnotation: "new"]]]
    #expect(chosen(mirror) == ["new"])
    #expect(
      ["new", "mirror", "old"].map { AgentServer.sandboxes(of: mirror, among: namesakes, uid: $0).count } == [1, 1, 0])
    #expect(chosen(.none) == ["new"])
  }

  @Test func `a container that has yet to start has no log, and hides no earlier one`() {
    let exit: ContainerStatus.Exit = .init(code: 1, startedAt: time, finishedAt: time, reason: "Error", message: "")
    let states: [ContainerStatus.State] = [.exited(exit), .exited(exit), .created]
    let attempts: [ContainerStatus] = states.enumerated().map { attempt, state in
      ContainerStatus(
        id: ContainerID(rawValue: "c\(attempt)"), name: "c", attempt: attempt, backOffStep: 0, imageReference: "a",
        imageID: "", createdAt: time, state: state, isStopping: false, resources: nil)
    }
    #expect(AgentServer.attempt(among: attempts, .null, isPrevious: false)?.attempt == 1)
    #expect(AgentServer.attempt(among: [attempts[2]], .null, isPrevious: false) == nil)
    let status: Value = ["lastState": ["terminated": ["containerID": "martlet://c0"]]]
    #expect(AgentServer.attempt(among: attempts, status, isPrevious: true)?.attempt == 0)
    #expect(AgentServer.attempt(among: attempts, .null, isPrevious: true) == nil)
  }

  @Test func `a message is the end of the file, or else of the log`() throws {
    let lines = (0..<100).map { "line \($0)\n" }
    var pieces: [(ContainerLog.Stream, String)] = lines.map { (.output, $0) }
    pieces.append((.error, "panic: no"))
    let log = try write(pieces)
    let file = NSTemporaryDirectory() + "martlet-message-\(UUID().uuidString)"
    defer { for path in [log, file] { unlink(path) } }
    try Disk.write([], to: file)
    #expect(TerminationMessage.read(file: file, log: nil) == "")
    #expect(TerminationMessage.read(file: file, log: log) == lines[21...].joined() + "panic: no")
    try Disk.write(Array("said".utf8), to: file)
    #expect(TerminationMessage.read(file: file, log: log) == "said")
    try Disk.write(Array("x".utf8) + [UInt8](repeating: UInt8(ascii: "y"), count: 4_096), to: file)
    #expect(TerminationMessage.read(file: file, log: log) == String(repeating: "y", count: 4_096))
    #expect(TerminationMessage.read(file: file + "-missing", log: file) == "")

    let long = try write([(.output, String(repeating: "a", count: 3_000) + "end\n")])
    defer { unlink(long) }
    let message = TerminationMessage.read(file: file + "-missing", log: long)
    #expect(message == String(repeating: "a", count: 2_044) + "end\n")
  }

  @Test func `why there is no log`() {
    func words(_ state: Value) -> String {
      AgentServer.whyNoLog("c", "p", ["state": state, "containerID": "crun://1"])
    }
    let start = "container \"c\" in pod \"p\" is waiting to start: "
    #expect(words(["waiting": ["reason": "PodInitializing"]]) == start + "PodInitializing")
    #expect(words(["waiting": ["reason": "ErrImagePull"]]) == start + "image can't be pulled")
    #expect(words(["waiting": ["reason": "ImagePullBackOff"]]) == start + "trying and failing to pull image")
    #expect(words([:]) == start + "ContainerCreating")
    #expect(words(["terminated": ["exitCode": 0]]) == "unable to retrieve container logs for crun://1")
  }

  @Test func `the machine's logs are a page of links, which lead nowhere else`() throws {
    let place = NSTemporaryDirectory() + "martlet-logs-\(UUID().uuidString)"
    try Disk.makeDirectories(place + "/apt", mode: 0o755)
    defer { try? Disk.removeTree(place) }
    try Disk.write([], to: place + "/a<b")
    try #require(symlink("/etc", place + "/out") == 0)
    let logs = SystemLogs(directory: place)
    let page = logs.respond(to: [])
    guard case .bytes(let bytes) = page.body else { throw CancellationError() }
    let text = String(decoding: bytes, as: UTF8.self)
    #expect(page.status == 200)
    #expect(text.contains("<a href=\"./a%3cb\">a&lt;b</a>\n<a href=\"./apt/\">apt/</a>\n"))
    #expect(logs.respond(to: ["apt"]).status == 200)
    #expect(logs.respond(to: ["a<b"]).status == 200)
    #expect(logs.respond(to: ["out", "passwd"]).status == 404)
  }

  @Test func `output can't forge records`() throws {
    let path = try write([
      (.output, "2020-01-01T00:00:00.0Z stderr F forged\n"), (.output, "\0\r\n"),
    ])
    #expect(try read(path) == "2020-01-01T00:00:00.0Z stderr F forged\n\0\n")
  }

  @Test func `a record of any length is read whole`() throws {
    let (path, stamp): (String, String) = (try write([]), time.nanosecondText)
    defer { unlink(path) }
    let long: String = String(repeating: "word ", count: 40_000)
    try Disk.write(Array("\(stamp) stdout F a\n\(stamp) stdout F \(long)\n\(stamp) stdout F b\n".utf8), to: path)
    #expect(try read(path) == "a\n\(long)\nb\n")
    #expect(try read(path, "?tailLines=2&timestamps=true") == "\(stamp) \(long)\n\(stamp) b\n")
  }

  @Test func `a record may have several tags`() throws {
    let (path, stamp): (String, String) = (try write([]), time.nanosecondText)
    defer { unlink(path) }
    try Disk.write(Array("\(stamp) stdout P:x:y a \n\(stamp) stdout F:x  b\n\(stamp) stdout F \n".utf8), to: path)
    #expect(try read(path) == "a  b\n\n")
  }

  @Test func `wrong requests have kubelet's status codes`() throws {
    for (query, code) in [("tail=-1", 422), ("tailLines=x", 400)] {
      let target: RequestTarget = try #require(RequestTarget("/x?" + query))
      let error: StatusError? = #expect(throws: StatusError.self) { try LogOptions(target, now: time) }
      #expect(error?.code == code)
    }
    let pod: Value = ["spec": ["containers": [["name": "a"]], "ephemeralContainers": [["name": "b"]]]]
    #expect(["a", "b", "c"].map { AgentServer.hasContainer($0, pod) } == [true, true, false])
  }

  @Test func `a tail may be asked for by its older name`() throws {
    let path: String = try write([(.output, "a\nb\n")])
    defer { unlink(path) }
    #expect(try read(path, "?tail=1") == "b\n" && read(path, "?tail=all&tailLines=1") == "a\nb\n")
  }

  @Test func `foreign files give nothing and never trap`() throws {
    for text in [
      "", "\n", "x", "a b\n", "a b c\n", " \n  \n   \n", "a b P",
      String(repeating: "y", count: 100_000),
    ] {
      let path = NSTemporaryDirectory() + "martlet-log-\(UUID().uuidString)"
      try Disk.write(Array(text.utf8), to: path)
      _ = try read(path)
      _ = try read(path, "?tailLines=3")
      unlink(path)
    }
  }
}

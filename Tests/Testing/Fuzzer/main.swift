import Mutation

#if ORCHESTRATOR
  import Primitives
#else
  import FuzzTargets
#endif
#if canImport(Glibc)
  import Glibc
#endif

// `martlet-fuzz TARGET ...`. Built with `-sanitize=fuzzer -DLIBFUZZER` it is libFuzzer's driver of one target, with
// libFuzzer's own arguments; built as usual it runs the target on the files that are named, as to look at a crash.
// `martlet-fuzz TARGET --mutate SEED SECONDS FILE` runs it on mutated seeds; FILE holds the input that is running.
//
// `martlet-fuzz-orchestrator` is the same program with the orchestrator's targets.

func fail(_ message: String) -> Never {
  _ = Array((message + "\n").utf8).withUnsafeBytes { write(2, $0.baseAddress, $0.count) }
  exit(2)
}

if CommandLine.arguments.dropFirst() == ["--list"] {
  print(FuzzTarget.allCases.map(\.rawValue).joined(separator: "\n"))
  exit(0)
}
guard CommandLine.arguments.count > 1, let target = FuzzTarget(rawValue: CommandLine.arguments[1]) else {
  fail("usage: martlet-fuzz \(FuzzTarget.allCases.map(\.rawValue).joined(separator: "|")) ...")
}

#if LIBFUZZER
  @_silgen_name("LLVMFuzzerRunDriver")
  func runDriver(
    _ count: UnsafeMutablePointer<CInt>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>?>,
    _ test: @convention(c) (UnsafePointer<UInt8>?, Int) -> CInt
  ) -> CInt

  /// libFuzzer brings a `main` along that names it; ours is the one that runs.
  @_cdecl("LLVMFuzzerTestOneInput")
  func testOneInput(_ bytes: UnsafePointer<UInt8>?, _ size: Int) -> CInt { 0 }

  #if ORCHESTRATOR
    @_silgen_name("LLVMFuzzerMutate")
    func mutateBytes(_ bytes: UnsafeMutablePointer<UInt8>, _ size: Int, _ capacity: Int) -> Int

    nonisolated(unsafe) var tokenMutator: Mutator = Mutator(seeds: target.seeds, seed: .random(in: 0 ... .max))

    /// Most of libFuzzer's own mutations break a text format's grammar, so two in three edit tokens or JSON instead.
    @_cdecl("LLVMFuzzerCustomMutator")
    public func mutate(_ bytes: UnsafeMutablePointer<UInt8>, _ size: Int, _ capacity: Int, _ seed: UInt32) -> Int {
      var random: RandomSource = RandomSource(seed: UInt64(seed))
      if random.oneIn(3) { return mutateBytes(bytes, size, capacity) }
      let input: [UInt8] = Array(UnsafeBufferPointer(start: bytes, count: size))
      let output: [UInt8] = (random.oneIn(3) ? nil : JSONMutator.mutated(input, &random)) ?? tokenMutator.edited(input)
      guard (1...capacity).contains(output.count) else { return mutateBytes(bytes, size, capacity) }
      bytes.update(from: output, count: output.count)
      return output.count
    }
  #endif

  // libFuzzer's arguments are the rest; its corpus folder gets the seeds first.
  if let folder = CommandLine.arguments.dropFirst(2).first(where: { !$0.hasPrefix("-") }) {
    for (number, seed) in target.seeds.enumerated() {
      guard let file = fopen("\(folder)/seed-\(number)", "w") else { fail("can't write to \(folder)") }
      fwrite(seed, 1, seed.count, file)
      fclose(file)
    }
  }
  let fuzzed = target
  var arguments: [UnsafeMutablePointer<CChar>?] =
    ([CommandLine.arguments[0]] + CommandLine.arguments.dropFirst(2)).map { strdup($0) } + [nil]
  var count = CInt(arguments.count - 1)
  let result = arguments.withUnsafeMutableBufferPointer { buffer in
    var base = buffer.baseAddress
    return runDriver(&count, &base) { bytes, size in
      fuzzed.run(Array(UnsafeBufferPointer(start: bytes, count: size)))
      return 0
    }
  }
  exit(result)
#else
  if CommandLine.arguments.dropFirst(2).first == "--mutate" {
    let options = Array(CommandLine.arguments.dropFirst(3))
    guard options.count == 3, let seed = UInt64(options[0]), let seconds = Int(options[1]) else {
      fail("usage: martlet-fuzz TARGET --mutate SEED SECONDS FILE")
    }
    let file = open(options[2], O_WRONLY | O_CREAT, 0o644)
    var mutator = Mutator(seeds: target.seeds, seed: seed)
    var count = 0
    let end = ContinuousClock.now + .seconds(seconds)
    while ContinuousClock.now < end {
      let input = mutator.next()
      guard pwrite(file, input, input.count, 0) == input.count, ftruncate(file, input.count) == 0 else {
        fail("can't write \(options[2])")
      }
      // SIGALRM ends an input that hangs.
      alarm(60)
      target.run(input)
      count += 1
    }
    unlink(options[2])
    print("\(target.rawValue): \(count) inputs, nothing broken")
    exit(0)
  }
  for path in CommandLine.arguments.dropFirst(2) {
    guard let file = fopen(path, "r") else { fail("can't read \(path)") }
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 65_536)
    while case let read = fread(&buffer, 1, buffer.count, file), read > 0 {
      bytes += buffer[..<read]
    }
    fclose(file)
    target.run(bytes)
    print("\(path): \(bytes.count) bytes, nothing broken")
  }
#endif

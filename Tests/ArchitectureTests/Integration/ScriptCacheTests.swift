import TestKit
import Testing

/// The caches of `Scripts/lib.sh`, in a checkout whose precompiled header includes one system header.
@Suite(.needs("bash")) struct ScriptCacheTests {
  private func run(_ script: String) throws -> String {
    let prelude = #"""
      work=$(mktemp -d); trap 'rm -rf "$work"' EXIT; cd "$work"
      unset CCC_OVERRIDE_OPTIONS; export CPLUS_INCLUDE_PATH=$work/system
      mkdir -p system checkout/Scripts/prepare
      cp "$0/Scripts/lib.sh" checkout/Scripts
      echo '#define ANSWER 1' >system/answer.h
      echo '#include <answer.h>' >checkout/Scripts/prepare/precompiled.hpp
      echo 'int answer = ANSWER;' >main.cc
      compile() (
        . "$work"/checkout*/Scripts/lib.sh
        precompile_headers
        "$(dirname "$(readlink -f "$(command -v swift)")")/clang" -target "$(uname -m)-unknown-linux-gnu" -O2 \
          -DSWIFT_PACKAGE=1 -fblocks -fPIC -std=c++17 -S -emit-llvm -o - "$work/main.cc" | grep -o 'global i32 [0-9]'
      )

      """#
    let outcome = try Program(path: "/bin/bash").run(["-ec", prelude + script, Peers.repository])
    #expect(outcome.status == 0, "\(outcome.errors)")
    return outcome.output
  }

  @Test(arguments: [
    ("echo '#define ANSWER 2' >system/answer.h; touch -d 2020-01-01 system/answer.h", 2),
    ("mv checkout checkout-moved", 1), ("rm checkout/.build/precompiled/{inputs,headers/*}", 1),
  ])
  func precompiledHeadersAreRenewed(after change: String, answer: Int) throws {
    #expect(try run("compile; \(change); compile") == "global i32 1\nglobal i32 \(answer)\n")
  }

  @Test func precompiledHeadersAreOtherwiseKept() throws {
    let mark = "checkout/.build/precompiled/mark"
    #expect(try run("compile; touch \(mark); compile; ls \(mark)").hasSuffix("mark\n"))
  }

  @Test func modulesGoOnlyWhenTheCheckoutMoves() throws {
    let script = #"""
      mkdir -p checkout/.build/linux/debug/{ModuleCache,martlet}
      echo "inputs: [\"$(pwd -P)/checkout/Package.swift\"]" >checkout/.build/debug.yaml
      bash checkout/Scripts/lib.sh; LC_ALL=C ls -m checkout/.build/linux/debug
      mv checkout moved; bash moved/Scripts/lib.sh; ls moved/.build/linux/debug
      """#
    #expect(try run(script) == "ModuleCache, martlet\nmartlet\n")
  }
}

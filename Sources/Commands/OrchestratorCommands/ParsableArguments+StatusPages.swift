import ArgumentParser
import DeclaredFlags
import KubeClient

extension ParsableArguments {
  /// Gives `/flagz` the value of every flag, and `/statusz` the time.
  func noteStart() { StatusPages.noteStart(flags: shownValues) }
}

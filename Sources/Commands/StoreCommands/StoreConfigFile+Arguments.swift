import Foundation
import Linux
import Primitives
import StoreMember
import TextFiles

extension StoreConfigFile {
  /// The arguments that a file stands for.
  ///
  /// - Throws: `StartFailure` for a file that can't be read, `UsageFailure` for one that makes no sense.
  static func arguments(in path: String) throws -> [String] {
    let data: Data
    do throws(TextFile.Failure) { data = Data(try TextFile.bytes(path)) } catch {
      throw StartFailure("cannot read the configuration file \(path): \(error.reason)").caused(by: error)
    }
    var file = try StoreConfigFile(data, path: path)
    file.advertiseMachine()
    return file.arguments + file.leftOut.map { StoreFlags.leftOut($0.what, because: $0.reason) }
  }

  /// As in etcd, if the file makes a member listen on all addresses and has no `advertise-client-urls`, the member
  /// advertises the machine's address.
  fileprivate mutating func advertiseMachine() {
    guard !flags.contains(where: { $0.name == "advertise-client-urls" }),
      let listened = flags.last(where: { $0.name == "listen-client-urls" })?.value
    else { return }
    let urls = listened.split(separator: ",").compactMap { try? Endpoint(String($0), flag: "") }
    guard urls.contains(where: \.isAnyAddress), let address = Machine.address() else { return }
    let advertised = urls.map { $0.isAnyAddress ? $0.url(at: address) : $0.url }
    add("advertise-client-urls", advertised.joined(separator: ","))
  }
}

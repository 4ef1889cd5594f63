import EtcdProto
import Primitives
import Replica

// Alarms as etcd's API shows them.

extension Alarm.Kind {
  init?(_ type: Etcdserverpb_AlarmType) {
    switch type {
    case .nospace: self = .noSpace
    case .corrupt: self = .corrupt
    default: return nil
    }
  }

  /// As etcd writes it.
  var name: String {
    switch self {
    case .noSpace: "NOSPACE"
    case .corrupt: "CORRUPT"
    }
  }
}

extension Etcdserverpb_AlarmType {
  init(_ kind: Alarm.Kind) {
    switch kind {
    case .noSpace: self = .nospace
    case .corrupt: self = .corrupt
    }
  }
}

extension Alarm {
  /// As it stands among a status' errors, the blank at the end included.
  var statusText: String { "memberID:\(member.rawValue) alarm:\(kind.name) " }
}

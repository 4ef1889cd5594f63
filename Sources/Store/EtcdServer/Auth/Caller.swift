import MVCC

/// What a call's credential says about who makes it.
enum Identity {
  /// No credential at all.
  case nobody
  case user(AuthCaller)
  case invalid
  /// The login may be in entries that this member hasn't applied yet.
  case unknownYet

  var isValid: Bool {
    switch self {
    case .nobody, .user: true
    case .invalid, .unknownYet: false
    }
  }

  var user: AuthCaller? { if case .user(let user) = self { user } else { nil } }
}

/// Who makes a unary call that `Authenticator` has admitted.
struct Caller: Equatable {
  /// Nil if the call has no credential.
  let user: AuthCaller?
  /// The token's number in `CredentialTable`; zero for none.
  let credential: UInt32
  /// Whether the call must be authorized.
  let isChecked: Bool

  /// For calls while authentication is off, and for methods that anybody may call.
  static var unchecked: Caller { Caller(user: nil, credential: 0, isChecked: false) }
}

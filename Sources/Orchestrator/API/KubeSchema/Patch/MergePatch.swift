import KubeAPI

/// JSON merge patch (RFC 7386): objects merge member by member, null removes, the rest replaces.
public enum MergePatch {
  /// - Throws: 400 if the patch is not an object.
  public static func apply(_ patch: Value, to original: Value) throws(PatchError) -> Value {
    guard case .object = patch else {
      throw .malformed(
        "error decoding patch: json: cannot unmarshal \(patch.jsonTypeName) into Go value of type "
          + "map[string]interface {}")
    }
    var result = original
    merge(patch, into: &result)
    return result
  }

  private static func merge(_ patch: Value, into target: inout Value) {
    guard case .object(let members) = patch else {
      target = patch
      return
    }
    var object: Value.Object
    if case .object(let own) = target { object = own } else { object = Value.Object() }
    target = .null
    object.remove(members.members.filter(\.value.isNull).map(\.key))
    for member in members.members where !member.value.isNull {
      var value = object.find(member.key) ?? .null
      object.set(member.key, to: .null)
      merge(member.value, into: &value)
      object.set(member.key, to: value)
    }
    target = .object(object)
  }
}

import KubeAPI
import Primitives

extension Value {
  /// The object's resourceVersion; nil where it names none.
  ///
  /// - Throws: 400 where it is no positive number.
  func givenRevision() throws(StatusError) -> Revision? {
    guard let text = self["metadata"]["resourceVersion"].string, !text.isEmpty, text != "0" else {
      return nil
    }
    guard let number = Int64(text), number > 0 else {
      throw .badRequest("Invalid value: \(quoted(text)): invalid resource version")
    }
    return Revision(number)
  }

  /// The object as the store holds it: without a resourceVersion, and with the metadata near the front, so that a
  /// reader quickly finds where the resourceVersion goes.
  var storedForm: Value {
    if members.prefix(3).map(\.key) == ["kind", "apiVersion", "metadata"], let known = self["metadata"].object,
      case .none = known.find("resourceVersion")
    {
      return self
    }
    var metadata = self["metadata"].object ?? Value.Object()
    metadata.remove("resourceVersion")
    var form = Value.Object(capacity: members.count + 2)
    form.set("kind", to: self["kind"])
    form.set("apiVersion", to: self["apiVersion"])
    form.set("metadata", to: .object(metadata))
    for member in members where form.find(member.key) == nil {
      form.set(member.key, to: member.value)
    }
    return .object(form)
  }

  /// Whether the object is marked for deletion and neither a finalizer nor a grace period holds it. A namespace has
  /// finalizers in its spec, too.
  var isDeletionComplete: Bool {
    !self["metadata"]["deletionTimestamp"].isNull
      && self["metadata"]["finalizers"].isEmpty
      && self["metadata"]["deletionGracePeriodSeconds"].integer ?? 0 == 0
      && (self["spec"]["finalizers"].isEmpty || self["kind"] != "Namespace" || self["apiVersion"] != "v1")
  }

  /// Sets the deletionTimestamp and the grace period. A second deletion may only shorten the period, which still counts
  /// from the first.
  mutating func scheduleDeletion(graceSeconds: Int64, now: Timestamp) {
    var (grace, end) = (graceSeconds, now.adding(.seconds(graceSeconds)))
    if let formerEnd = self["metadata"]["deletionTimestamp"].timestamp {
      let formerGrace = self["metadata"]["deletionGracePeriodSeconds"].integer ?? 0
      guard grace < formerGrace else { return }
      end = formerEnd.adding(.seconds(grace - Swift.min(formerGrace, Int64(Int32.max))))
      // Zero would remove the object before its node has seen the change.
      if end < now { (grace, end) = (Swift.min(grace, 1), now) }
    } else if let generation = self["metadata"]["generation"].integer, generation > 0 {
      self["metadata"]["generation"] = .integer(generation &+ 1)
    }
    self["metadata"]["deletionTimestamp"] = Value(end)
    self["metadata"]["deletionGracePeriodSeconds"] = .integer(grace)
  }
}

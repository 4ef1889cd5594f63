import KubeAPI

/// Spreads endpoints over EndpointSlices.
///
/// A slice of pods holds at most 100 endpoints that share their ports, so that a change of one pod costs a small
/// write. What is there is changed as little as possible: an endpoint stays in the slice that it is in.
struct EndpointSlices: Equatable {
  var create: [Value] = []
  var update: [Value] = []
  var delete: [String] = []
  /// Why endpoints were left out, for an event.
  var omission: String?
  /// What became of the annotation for automatic hints, for each address family.
  var hinting: [ZoneHints.Outcome] = []

  static let serviceLabel = "kubernetes.io/service-name"
  static let managerLabel = "endpointslice.kubernetes.io/managed-by"
  /// Kubernetes' default, `--max-endpoints-per-slice`.
  static let endpointsPerSlice = 100

  /// Endpoints with the same ports.
  struct Group: Equatable {
    var addressType: String
    var ports: [Value]
    var endpoints: [Value]
  }

  /// A new slice of a Service, without endpoints and ports.
  ///
  /// - Parameters:
  ///   - owner: what it is made from and goes with, of this core kind.
  ///   - labels: what it has besides those that say whose it is.
  ///   - annotations: all that it has; null leaves those of slices that there are alone.
  static func blank(
    _ service: ServiceView, owner: Value, kind: String, _ labels: Value, _ manager: String,
    annotations: Value = nil
  ) -> Value {
    var labels = labels
    labels[serviceLabel] = Value(service.name)
    labels[managerLabel] = Value(manager)
    var owner = owner
    owner["apiVersion"] = "v1"
    owner["kind"] = Value(kind)
    var slice: Value = [
      "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1",
      "metadata": [
        "generateName": Value("\(service.name)-"), "namespace": Value(service.namespace),
        "labels": labels, "ownerReferences": [OwnerReference(controller: owner).value],
      ],
    ]
    if !annotations.isNull { slice["metadata"]["annotations"] = annotations }
    return slice
  }

  /// Decides which slices to make, change and delete.
  ///
  /// - Parameters:
  ///   - groups: what there should be, each set of ports once.
  ///   - slices: those that there are.
  ///   - blank: a new slice without endpoints and ports.
  ///   - emptyTypes: the address types that keep an empty slice where they have no endpoint.
  ///   - isOwnerDeleted: whether the owner is terminating. Its slices stay current, but a new one would hold up a
  ///     foreground deletion.
  static func plan(
    _ groups: [Group], slices: [Value], blank: Value, emptyTypes: [String] = [], capacity: Int = endpointsPerSlice,
    isOwnerDeleted: Bool
  ) -> EndpointSlices {
    var plan = EndpointSlices()
    var groups = groups.filter { !$0.endpoints.isEmpty }
    for type in emptyTypes where !groups.contains(where: { $0.addressType == type }) {
      groups.append(Group(addressType: type, ports: [], endpoints: []))
    }
    // The garbage collector is about to take the slices of an earlier owner with this name, so they are replaced.
    let owner: Value = blank["metadata"]["ownerReferences"][0]["uid"]
    var spare: [Value] = []
    for slice in slices where !AnyObjectView(slice).isBeingDeleted {
      if slice["metadata"]["ownerReferences"].elements.contains(where: { $0["uid"] == owner }) {
        spare.append(slice)
      } else if !isOwnerDeleted {
        plan.delete.append(AnyObjectView(slice).name)
      }
    }
    var unplaced: [Group] = []
    for group in groups {
      let own: [Value] = spare.filter(group.matches)
      spare.removeAll(where: group.matches)
      if group.endpoints.isEmpty { unplaced.append(group) }
      for (index, endpoints) in distribute(group.endpoints, over: own, capacity).enumerated() {
        let part: Group = Group(addressType: group.addressType, ports: group.ports, endpoints: endpoints)
        if index >= own.count {
          unplaced.append(part)
        } else if endpoints.isEmpty {
          spare.append(own[index])
        } else {
          plan.rewrite(own[index], as: part, blank)
        }
      }
    }
    // Rewriting a spare slice is one write instead of two, and proxies see a change of ports in one step.
    for part in unplaced {
      if let index: Int = spare.firstIndex(where: { $0["addressType"].string == part.addressType }) {
        plan.rewrite(spare.remove(at: index), as: part, blank)
      } else if !isOwnerDeleted {
        plan.create.append(part.written(into: blank, blank))
      }
    }
    plan.delete += spare.map { AnyObjectView($0).name }
    return plan
  }

  /// Hand-written endpoints may share an address or a target, so only both together identify one.
  private struct Identity: Hashable {
    var address: String?
    var target: String?

    init(_ endpoint: Value) {
      address = endpoint["addresses"].elements.first?.string
      target = endpoint["targetRef"]["uid"].string
    }
  }

  /// The endpoints of each of `slices`, followed by those of new slices.
  ///
  /// Every write goes to every node, so few writes count for more than full slices: new endpoints first join slices
  /// that change anyway, and another slice is touched only if that saves a new one.
  private static func distribute(_ endpoints: [Value], over slices: [Value], _ capacity: Int) -> [[Value]] {
    var wanted: [Identity: Value] = Dictionary(endpoints.map { (Identity($0), $0) }) { first, _ in first }
    var contents: [[Value]] = slices.map { slice in
      slice["endpoints"].elements.compactMap { wanted.removeValue(forKey: Identity($0)) }
    }
    if wanted.isEmpty { return contents }
    var rest: ArraySlice<Value> = endpoints.compactMap { wanted.removeValue(forKey: Identity($0)) }[...]
    func fill(_ index: Int) {
      let room: Int = max(0, capacity - contents[index].count)
      contents[index] += rest.prefix(room)
      rest = rest.dropFirst(room)
    }
    let fullestFirst: [Int] = contents.indices.sorted { contents[$0].count > contents[$1].count }
    for index in fullestFirst where contents[index] != slices[index]["endpoints"].elements { fill(index) }
    while !rest.isEmpty {
      let roomy: Int? = fullestFirst.first { contents[$0].count + rest.count <= capacity }
      if roomy == nil { contents.append([]) }
      fill(roomy ?? contents.count - 1)
    }
    return contents
  }

  private mutating func rewrite(_ slice: Value, as group: Group, _ blank: Value) {
    let changed: Value = group.written(into: slice, blank)
    if group.endpoints != slice["endpoints"].elements || !group.matches(slice)
      || ["labels", "annotations"].contains(where: { changed["metadata"][$0] != slice["metadata"][$0] })
    {
      update.append(changed)
    }
  }
}

extension EndpointSlices.Group {
  /// Whether a slice has this address type and these ports, in any order.
  fileprivate func matches(_ slice: Value) -> Bool {
    let theirs: [Value] = slice["ports"].elements
    return slice["addressType"].string == addressType && theirs.count == ports.count
      && (theirs == ports || ports.allSatisfy(theirs.contains))
  }

  fileprivate func written(into slice: Value, _ blank: Value) -> Value {
    var slice: Value = slice
    slice["addressType"] = Value(addressType)
    slice["endpoints"] = .array(endpoints)
    slice["ports"] = .array(ports)
    slice["metadata"]["labels"] = blank["metadata"]["labels"]
    let annotations: Value = blank["metadata"]["annotations"]
    if !annotations.isNull { slice["metadata"]["annotations"] = annotations.isEmpty ? .null : annotations }
    return slice
  }
}

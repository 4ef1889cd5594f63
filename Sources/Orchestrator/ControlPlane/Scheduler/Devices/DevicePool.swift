import CEL
import KubeAPI
import KubeCEL

/// A device of a ResourceSlice, read once.
final class Device: Sendable {
  let id: DeviceID
  let object: Value
  /// The object that holds `nodeName`, `nodeSelector` or `allNodes`: the slice's spec, or the device itself.
  let location: Value
  let variable: Datum
  /// The amounts of shared counters that this partition consumes, by `driver/pool/set/counter`.
  let consumption: [(counter: String, amount: Quantity)]

  init(_ object: Value, in slice: ResourceSliceView) {
    id = slice.id(of: object)
    self.object = object
    location = slice.selectsNodesPerDevice ? object : slice.object["spec"]
    variable = DeviceSelector.variable(for: object, driver: slice.driver)
    consumption = slice.counters(in: object["consumesCounters"], namedBy: "counterSet")
  }

  /// - Parameter name: the attribute's name with its domain. The slice may omit the domain if it is the driver's name.
  func attribute(_ name: String) -> Value? {
    let short: String = String(name.dropFirst(name.hasPrefix(id.driver + "/") ? id.driver.count + 1 : 0))
    return object["attributes"].find(name) ?? object["attributes"].find(short)
  }
}

/// The ResourceSlices that a driver publishes under one pool name.
struct DevicePool: Sendable {
  private typealias Slice = (view: ResourceSliceView, devices: [Device])

  private var slices: [String: Slice] = [:]
  /// The slices of the highest pool generation, sorted by name.
  private var current: [Slice] = []
  private(set) var hasRepeatedNames: Bool = false

  var isEmpty: Bool { slices.isEmpty }
  /// False while the driver is replacing the slices.
  var isComplete: Bool { current.first?.view.object["spec"]["pool"]["resourceSliceCount"].int == current.count }
  /// The empty name stands for slices that several nodes may reach.
  var nodeNames: [String] { current.map(\.view.nodeName) }

  mutating func update(_ slice: ResourceSliceView, isDeleted: Bool) {
    slices[slice.name] = isDeleted ? nil : (slice, slice.devices.map { Device($0, in: slice) })
    let generation: Int64? = slices.values.map(\.view.poolGeneration).max()
    current = slices.values.filter { $0.view.poolGeneration == generation }.sorted { $0.view.name < $1.view.name }
    let names: [String] = current.flatMap(\.devices).map(\.id.device)
    let sets: [String] = current.flatMap { $0.view.object["spec"]["sharedCounters"].elements }.compactMap {
      $0["name"].string
    }
    hasRepeatedNames = Set(names).count < names.count || Set(sets).count < sets.count
  }

  func devices(reachableFrom node: NodeView) -> [Device] {
    func reaches(_ location: Value) -> Bool {
      location["allNodes"] == true || location["nodeName"].string == node.name
        || !location["nodeSelector"].isNull && NodeSelector.matches(location["nodeSelector"], node)
    }
    return current.flatMap { slice -> [Device] in
      if slice.view.selectsNodesPerDevice { return slice.devices.filter { reaches($0.location) } }
      return reaches(slice.view.object["spec"]) ? slice.devices : []
    }
  }

  /// The shared counters minus the consumption of held devices. An incomplete pool has no free counters, because
  /// devices in a missing slice may consume them.
  func freeCounters(isHeld: (DeviceID) -> Bool) -> [String: Quantity] {
    var free: [String: Quantity] = [:]
    for (slice, _) in current where isComplete {
      for (counter, amount) in slice.counters(in: slice.object["spec"]["sharedCounters"], namedBy: "name") {
        free[counter] = amount
      }
    }
    for device in free.isEmpty ? [] : current.flatMap(\.devices) where isHeld(device.id) {
      for (counter, amount) in device.consumption { free[counter]? -= amount }
    }
    return free
  }
}

extension ResourceSliceView {
  var poolID: String { "\(driver)/\(pool)" }
  fileprivate var selectsNodesPerDevice: Bool { object["spec"]["perDeviceNodeSelection"] == true }

  fileprivate func counters(in sets: Value, namedBy key: String) -> [(counter: String, amount: Quantity)] {
    sets.elements.flatMap { set in
      set["counters"].members.map {
        ("\(poolID)/\(set[key].string ?? "")/\($0.key)", $0.value["value"].quantity ?? .zero)
      }
    }
  }
}

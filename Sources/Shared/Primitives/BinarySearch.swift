extension Array {
  /// The index of the first element that satisfies `isBehind`, or `count` if none does. All matching elements must be
  /// at the end of the array. O(log n).
  @inlinable
  public func partitioningIndex(where isBehind: (Element) -> Bool) -> Int {
    var (low, high) = (0, count)
    while low < high {
      let middle = (low + high) / 2
      if isBehind(self[middle]) { high = middle } else { low = middle + 1 }
    }
    return low
  }
}

/// Exponential back-off: `first`, doubled `doublings` times, but at most `last`.
public func backoffDelay<Time: AdditiveArithmetic & Comparable>(first: Time, doublings: Int, last: Time) -> Time {
  var delay: Time = first
  for _ in 0..<min(max(doublings, 0), 64) where delay < last { delay += delay }
  return min(delay, last)
}

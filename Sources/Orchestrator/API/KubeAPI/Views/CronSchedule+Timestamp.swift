// A CronJob's schedule is part of the API. The type lives in a lower module, because the store's backups use it too.
@_exported import Cron

extension CronSchedule {
  public func next(after time: Timestamp, since start: Timestamp? = nil, offset: (Timestamp) -> Int64) -> Timestamp? {
    let seconds: Int64? = next(after: time.secondsSinceEpoch, since: start?.secondsSinceEpoch) { (moment: Int64) in
      offset(Timestamp(secondsSinceEpoch: moment))
    }
    return seconds.map { Timestamp(secondsSinceEpoch: $0) }
  }
}

extension Etcd {
  /// Returns a sequence that reads a range in pages, all at the same revision.
  ///
  ///     for try await user in etcd.keyValues(in: .prefix("users/")) { print(user.keyString) }
  ///
  /// Iteration throws ``EtcdClientError/Code/compacted`` if that revision is compacted before the last page is read.
  ///
  /// - Parameters:
  ///   - range: The keys to read.
  ///   - options: The limit and order apply to the whole sequence. Any order other than ascending by key disables
  ///     paging.
  public func keyValues(in range: KeyRange, options: GetOptions = GetOptions()) -> KeyValues {
    KeyValues(etcd: self, range: range, options: options)
  }

  /// A sequence of key-value pairs that fetches pages on demand.
  public struct KeyValues: AsyncSequence, Sendable {
    fileprivate let etcd: Etcd
    fileprivate let range: KeyRange
    fileprivate let options: GetOptions

    /// Creates an iterator that starts a new read of the range.
    public func makeAsyncIterator() -> Iterator { Iterator(etcd: etcd, rest: range, options: options) }

    /// An iterator over the key-value pairs of a range.
    public struct Iterator: AsyncIteratorProtocol {
      private enum Page {
        static let firstLimit = 100
        static let largestLimit = 10_000
        /// The target size of a page: large enough to amortize the round trip, and small enough to hold in memory.
        static let bytes = 1 << 20
      }

      private let etcd: Etcd
      /// Nil when the last page was read.
      private var rest: KeyRange?
      private var options: GetOptions
      /// How many keys the caller still wants.
      private var wanted: Int?
      private var limit = Page.firstLimit
      /// The page at hand, last key first.
      private var page: [KeyValue] = []

      fileprivate init(etcd: Etcd, rest: KeyRange, options: GetOptions) {
        self.etcd = etcd
        self.rest = rest
        self.options = options
        wanted = options.limit == 0 ? nil : options.limit
      }

      /// Returns the next key-value pair, fetching a page if needed, or `nil` at the end.
      public mutating func next(
        isolation actor: isolated (any Actor)?
      ) async throws(EtcdClientError) -> KeyValue? {
        while page.isEmpty {
          guard let range = rest, wanted != 0 else { return nil }
          try await read(range, isolation: actor)
        }
        return page.popLast()
      }

      /// Returns the next key-value pair, fetching a page if needed, or `nil` at the end.
      public mutating func next() async throws(EtcdClientError) -> KeyValue? {
        try await next(isolation: nil)
      }

      private mutating func read(
        _ range: KeyRange, isolation actor: isolated (any Actor)?
      ) async throws(EtcdClientError) {
        guard options.order == .ascending(.key) else {
          page = try await etcd.get(range, options: options).keyValues.reversed()
          rest = nil
          return
        }
        options.limit = Swift.min(limit, wanted ?? limit)
        let result = try await etcd.get(range, options: options)
        if options.revision == nil { options.revision = result.revision }
        if let wanted { self.wanted = Swift.max(0, wanted - result.keyValues.count) }
        rest = result.keyValues.last.flatMap { result.hasMore ? range.after($0.key) : nil }
        let size = result.keyValues.reduce(1) { $0 + $1.key.count + $1.value.count }
        // Grow the page at most fourfold per request, because the next values may be larger.
        limit = Swift.min(4 * limit, Page.largestLimit, Swift.max(1, result.keyValues.count * Page.bytes / size))
        page = result.keyValues.reversed()
      }
    }
  }
}

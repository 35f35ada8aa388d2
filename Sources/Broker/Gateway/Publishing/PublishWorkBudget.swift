/// Limits the routing and copying that publishers cause between two flushes of their event loop.
///
/// Work is counted and not timed, so the simulator sees the same pauses in every run. One unit is roughly a
/// microsecond. A message with a cached route to one queue is not counted: the size of a read bounds that work.
struct PublishWorkBudget {
    static let limit = 16_384
    /// The cost of routing a message through the topology, in addition to `RouteBuffer.work`.
    static let routing = 4
    /// The cost of beginning a batch for one queue.
    static let batch = 16

    /// The cost of copying a message of `size` bytes once.
    static func copy(of size: Int) -> Int { 1 + size / 1_024 }

    private var spent = 0

    var isSpent: Bool { spent >= PublishWorkBudget.limit }

    mutating func charge(_ work: Int) { spent += work }

    mutating func renew() { spent = 0 }
}

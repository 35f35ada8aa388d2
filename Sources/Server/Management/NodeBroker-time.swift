import NodeRuntime
import Primitives
import Replication

extension NodeBroker {
    /// A moment in milliseconds since 1970 as most nodes' clocks have it, for times that are compared across nodes.
    func commonMilliseconds(at moment: Instant, _ clock: WallClock) -> UInt64 {
        UInt64(clamping: Int64(clamping: clock.microseconds(at: moment) / 1_000) - replication.shard.clock.error)
    }
}

import NodeRuntime
import Primitives
import Replication

extension NodeBroker {
    /// Converts an instant to milliseconds since 1970 on the majority's clock, for comparison across nodes.
    func clusterMilliseconds(at moment: Instant, _ clock: WallClock) -> UInt64 {
        UInt64(clamping: Int64(clamping: clock.microseconds(at: moment) / 1_000) - mainShard.clockError)
    }
}

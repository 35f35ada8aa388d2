package import AMQPClient
package import Bench
package import Primitives

package struct MeasureOptions: Sendable {
    package let addresses: [ClientSettings]
    /// The measured queue. The backlog's queue has this name and a suffix.
    package let queue = "warren.measure.\(String(UInt64.random(in: 1 << 44..<1 << 48), radix: 16))"
    /// Messages per second.
    package var rate = LoadShape.light.rate
    package var bodySize = 64
    /// The number of messages kept in the second queue; nil for 1,000, or fewer if they are large.
    package var backlog: Int?
    /// `--patience`: how long a client waits for a confirm or a delivery before it tries the next address.
    package var patience = Interval.seconds(5)
    package var minimumOutage = OutageLog.defaultMinimumOutage
    /// A longer outage fails the run.
    package var maximumOutage: Interval?
    /// After this long without a confirm at the end, the verdict is unknown.
    package var drainTimeout = Interval.seconds(30)

    package init(addresses: [ClientSettings]) { self.addresses = addresses }

    var backlogCount: Int { backlog ?? min(1_000, max(2, (4 << 20) / bodySize)) }

    var loads: [(queue: LoadQueue, shape: LoadShape)] {
        [(queue, LoadShape.steadyFlow(at: rate)), (queue + ".backlog", .fixedBacklog(backlogCount))]
            .filter { $1.backlog > 0 }
            .map { name, shape in
                var shape = shape
                (shape.bodySize, shape.silenceTimeout) = (bodySize, patience)
                return (LoadQueue(name, addresses: addresses, isTemporary: true), shape)
            }
    }

    package func validate() throws(BenchError) {
        func require(_ condition: Bool, _ message: String) throws(BenchError) {
            guard condition else { throw .invalidOption(message) }
        }
        try require((1...20_000).contains(rate), "--rate must be between 1 and 20000 messages per second")
        try require((32...1 << 20).contains(bodySize), "--size must be between 32 bytes and 1 MiB")
        try require(
            rate * Double(bodySize) <= Double(64 << 20), "--rate times --size must be at most 64 MiB per second")
        try require((0...1_000_000).contains(backlog ?? 0), "--backlog must be between 0 and 1000000")
        try require(
            (.milliseconds(50) ... .seconds(3_600)).contains(patience),
            "--patience must be between 0.05 and 3600 seconds")
    }
}

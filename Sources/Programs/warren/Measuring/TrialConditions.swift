import ArgumentParser
import Primitives

/// The options of `warren failover` that describe the load, the network and the disks.
struct TrialConditions: ParsableArguments {
    @Option(help: "Messages per second. (default: 1000)")
    var rate: Double?

    @Option(
        help: "Milliseconds between messages; an alternative to --rate. (default: 1.0)",
        transform: DurationArgument.milliseconds)
    var interval: Double?

    @Option(help: "Size of a message body in bytes.")
    var size = 64

    @Option(help: "How many messages wait in a second queue during the fault. (default: 1000, or fewer large ones)")
    var backlog: Int?

    @Option(
        help: ArgumentHelp(
            "Delay everything between two nodes of the local cluster by this time in each direction.",
            valueName: "milliseconds"), transform: DurationArgument.wholeMilliseconds)
    var latency: UInt32 = 0

    @Option(
        help: ArgumentHelp("Make every sync of the local cluster take this much longer.", valueName: "milliseconds"),
        transform: DurationArgument.milliseconds)
    var syncTime = 0.0

    private var milliseconds: Double { interval ?? rate.map { 1_000 / $0 } ?? 1 }

    var messageInterval: Interval { Interval(nanoseconds: UInt64(milliseconds * 1e6)) }
    var needsLocalCluster: Bool { latency > 0 || syncTime > 0 }

    var clusterConditions: ProbedCluster.Conditions {
        ProbedCluster.Conditions(latency: latency, syncTime: Interval(nanoseconds: UInt64(syncTime * 1e6)))
    }

    func validate() throws {
        guard rate == nil || interval == nil else { throw ValidationError("Give either --rate or --interval.") }
        guard rate.map((0.02...100_000).contains) ?? true else {
            throw ValidationError("--rate must be between 0.02 and 100000 messages per second.")
        }
        guard milliseconds > 0 && milliseconds <= 60_000 else {
            throw ValidationError("--interval must be greater than 0 and at most 60000.")
        }
        guard latency <= 400 else { throw ValidationError("--latency must be from 0 to 400 milliseconds.") }
        guard (0...500).contains(syncTime) else {
            throw ValidationError("--sync-time must be from 0 to 500 milliseconds.")
        }
    }
}

import AMQP
import Primitives

/// Where a queue's `group-by` comes from.
enum Grouping { case never, byArgument, byPolicy }

extension FaultPlan {
    mutating func drawWorkQueues(_ options: SimulationOptions) {
        var random = SeededRandom(seed: options.seed ^ 0x6209_5EED)
        let groupings: [Grouping] = [.byArgument, .byPolicy, random.pick(.never, .byArgument)]
        queues = groupings.count
        profile = groupings.map { QueueProfile.workQueue($0, &random) }
        // A mover's copies have no keys.
        hasMoves = false
        guard options.plant?.needsWorkQueues == true else { return }
        profile = groupings.map { _ in .profileExposing(options.plant) }
    }
}

extension QueueProfile {
    static func workQueue(_ grouping: Grouping, _ random: inout SeededRandom) -> QueueProfile {
        var profile = QueueProfile(&random)
        profile.grouping = grouping
        if random.oneIn(3) {
            // Failed messages are parked.
            profile.arguments["x-dead-letter-exchange"] = nil
            profile.arguments["x-delivery-limit"] = .int64(random.pick(0, 1))
        }
        guard grouping != .byPolicy else { return profile }
        if grouping == .byArgument { profile.arguments["x-group-by"] = "header:key" }
        for (name, value) in limits(isGrouped: grouping == .byArgument, &random) {
            profile.arguments["x-" + name] = .int64(value)
        }
        return profile
    }

    /// A queue with only the rules that a planted bug breaks.
    fileprivate static func profileExposing(_ bug: PlantedBug?) -> QueueProfile {
        var profile = QueueProfile.plain
        if bug == .redeliveriesAreFree { profile.arguments["x-delivery-rate"] = .int64(8) }
        guard bug == .retryFreesSlot else { return profile }
        profile.grouping = .byArgument
        profile.arguments["x-group-by"] = "header:key"
        profile.arguments["x-delayed-retry-type"] = "all"
        profile.arguments["x-delayed-retry-min"] = .int64(500)
        return profile
    }

    static func limits(isGrouped: Bool, _ random: inout SeededRandom) -> [(name: String, value: Int64)] {
        var limits: [(name: String, value: Int64)] = []
        if random.oneIn(2) {
            limits.append(("delivery-rate", random.pick(15, 30, 70, 300)))
            if random.oneIn(2) { limits.append(("delivery-rate-interval", random.pick(300, 1_500))) }
            if random.oneIn(2) { limits.append(("delivery-burst", random.pick(2, 10))) }
        }
        if random.oneIn(3) { limits.append(("max-unacknowledged", random.pick(1, 3, 12))) }
        guard isGrouped else { return limits }
        if random.oneIn(2) { limits.append(("group-concurrency", random.pick(-1, 1, 2, 5))) }
        if random.oneIn(3) { limits.append(("group-max-length", random.pick(1, 4, 12))) }
        if random.oneIn(3) { limits.append(("group-delivery-rate", random.pick(7, 20, 90))) }
        return limits
    }
}

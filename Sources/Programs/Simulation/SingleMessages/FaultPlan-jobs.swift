import AMQP
import Primitives
import QuorumQueue

/// How a queue treats job keys.
struct JobHabits {
    static let keyCount: UInt64 = 8

    let replaces: Bool
    let cacheTTL: UInt64

    func action(for stamp: MessageStamp) -> JobHeader.Action {
        stamp.cancels ? (replaces ? .cancel : .dropWithoutTaking) : (replaces ? .replace : .drop)
    }
}

extension MessageStamp {
    /// Most jobs have their group's key, so that a replacement usually stays in the group.
    var job: String? {
        var random = SeededRandom(seed: ~message)
        if random.oneIn(3) { return nil }
        return random.oneIn(4) ? "k\(random.next(below: JobHabits.keyCount))" : keys.first?.value
    }

    var cancels: Bool { message.isMultiple(of: 7) }

    var jobHeaders: [(name: StaticString, value: String)] {
        guard let job else { return [] }
        var headers: [(name: StaticString, value: String)] = [(name: "job", value: job)]
        if cancels { headers.append((name: "x-cancel", value: "true")) }
        return headers
    }
}

extension FaultPlan {
    /// Replaces the run's queues with the sources and destinations of `MessageOperator`.
    mutating func drawJobQueues(_ options: SimulationOptions) {
        var random = SeededRandom(seed: options.seed ^ 0x70B5_5EED)
        // A queue keeps the receipts of moves only for a day.
        clocks.largestSkew = min(clocks.largestSkew, 3_600_000)
        queues = 4
        habits = (1...queues).map { QueueHabits.jobQueue($0, isPlain: options.plant != nil, &random) }
    }
}

extension QueueHabits {
    fileprivate static func jobQueue(_ number: Int, isPlain: Bool, _ random: inout SeededRandom) -> QueueHabits {
        var habits = QueueHabits.plain
        if number == 4 {
            // It refuses many moves.
            habits.arguments["x-max-length"] = .int64(2)
            habits.arguments["x-overflow"] = "reject-publish"
        } else if !isPlain {
            let grouping: Grouping = random.pick(.never, .never, .byArgument, .byPolicy)
            habits = .workQueue(grouping, &random)
        }
        // The model cannot tell at which command an unreachable active consumer loses its messages.
        habits.arguments["x-single-active-consumer"] = nil
        if number == 3 {
            // The checker would not tell the dead letter of a moved message from that of its original.
            habits.arguments["x-dead-letter-exchange"] = nil
            habits.arguments["x-overflow"] = .string(random.pick("drop-head", "reject-publish"))
        }
        let replaces = number == 2 || number > 2 && random.oneIn(2)
        let cacheTTL: UInt64 = replaces ? 0 : random.pick(0, 100, 1_000)
        habits.jobs = JobHabits(replaces: replaces, cacheTTL: cacheTTL)
        habits.publishers.hasDelays = true
        habits.arguments["x-message-deduplication"] = .bool(true)
        habits.arguments["x-deduplication-header"] = "job"
        if replaces { habits.arguments["x-deduplication-action"] = "replace" }
        if cacheTTL > 0 { habits.arguments["x-cache-ttl"] = .int64(Int64(cacheTTL)) }
        return habits
    }
}

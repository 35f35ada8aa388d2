import AMQP
import Primitives
import QuorumQueue

struct JobProfile {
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
        return random.oneIn(4) ? "k\(random.next(below: JobProfile.keyCount))" : keys.first?.value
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
        profile = (1...queues).map { QueueProfile.jobQueue($0, isPlain: options.plant != nil, &random) }
    }
}

extension QueueProfile {
    fileprivate static func jobQueue(_ number: Int, isPlain: Bool, _ random: inout SeededRandom) -> QueueProfile {
        var profile = QueueProfile.plain
        if number == 4 {
            // This short queue refuses many moves.
            profile.arguments["x-max-length"] = .int64(2)
            profile.arguments["x-overflow"] = "reject-publish"
        } else if !isPlain {
            let grouping: Grouping = random.pick(.never, .never, .byArgument, .byPolicy)
            profile = .workQueue(grouping, &random)
        }
        // The model cannot tell at which command an unreachable active consumer loses its messages.
        profile.arguments["x-single-active-consumer"] = nil
        if number == 3 {
            // The checker could not distinguish the dead letter of a moved message from that of its original.
            profile.arguments["x-dead-letter-exchange"] = nil
            profile.arguments["x-overflow"] = .string(random.pick("drop-head", "reject-publish"))
        }
        let replaces = number == 2 || number > 2 && random.oneIn(2)
        let cacheTTL: UInt64 = replaces ? 0 : random.pick(0, 100, 1_000)
        profile.jobs = JobProfile(replaces: replaces, cacheTTL: cacheTTL)
        profile.publishers.hasDelays = true
        profile.arguments["x-message-deduplication"] = .bool(true)
        profile.arguments["x-deduplication-header"] = "job"
        if replaces { profile.arguments["x-deduplication-action"] = "replace" }
        if cacheTTL > 0 { profile.arguments["x-cache-ttl"] = .int64(Int64(cacheTTL)) }
        return profile
    }
}

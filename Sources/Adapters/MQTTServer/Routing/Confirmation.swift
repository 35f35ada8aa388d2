import Gateway
import MQTTStore

/// Collects the answers of a message's targets, and reports the worst when all have answered.
final class Confirmation {
    /// The number of targets that have not answered, plus one until `seal` is called.
    private var pendingAnswers = 1
    private var outcome = PublishOutcome.unroutable
    private let done: (PublishOutcome) -> Void

    init(_ done: @escaping (PublishOutcome) -> Void) { self.done = done }

    /// Adds a target, which must call `answer` once.
    func expect() { pendingAnswers += 1 }

    func answer(_ result: PublishOutcome) {
        outcome.combine(with: result)
        pendingAnswers -= 1
        if pendingAnswers == 0 { done(outcome) }
    }

    /// Call this once all targets have been added.
    func seal(hasClients: Bool = false) { answer(hasClients ? .stored : .unroutable) }
}

extension PublishOutcome {
    init(_ outcome: MQTTStoreOutcome) {
        switch outcome {
        case .notFound: self = .unroutable
        case .offered(let refusers, let isTaken, _) where refusers.isEmpty: self = isTaken ? .stored : .unroutable
        case .quotaExceeded, .offered: self = .refused(.queueFull)
        case .gone: self = .refused(.queueDeleted)
        default: self = .stored
        }
    }
}

import MQTT
import MQTTStore
import Primitives

/// The retained messages that a clean session has yet to fetch, in the order of their delivery.
///
/// It keeps the store's answers as they are, because copying hundreds of thousands of matches stalls the event loop.
struct UnfetchedRetained {
    private struct Answer {
        let matches: [RetainedMatch]
        /// By the position of the filter in the query.
        let options: [Options]
    }

    struct Options {
        let qos: QoS
        let subscriptionID: UInt32
    }

    private var answers = Ring<Answer>()
    /// How many matches of the first answer have been taken.
    private var position = 0
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }

    mutating func append(_ matches: [RetainedMatch], for subscriptions: [MQTTSubscription]) {
        guard !matches.isEmpty else { return }
        let options = subscriptions.map { Options(qos: $0.options.qos, subscriptionID: $0.identifier) }
        answers.append(Answer(matches: matches, options: options))
        count += matches.count
    }

    /// The IDs of the next messages.
    func messages(atMost limit: Int) -> [UInt64] {
        var ids: [UInt64] = []
        for index in 0..<min(answers.count, limit) where ids.count < limit {
            ids += answers[index].matches.dropFirst(index == 0 ? position : 0).prefix(limit - ids.count).map(\.message)
        }
        return ids
    }

    /// Removes the next message, and returns the options of its subscription.
    mutating func popFirst() -> Options? {
        guard let answer = answers.first else { return nil }
        let filter = answer.matches[position].filter
        position += 1
        count -= 1
        if position == answer.matches.count {
            position = 0
            if isEmpty { answers.removeAll() } else { answers.popFirst() }
        }
        return answer.options.indices.contains(filter) ? answer.options[filter] : nil
    }
}

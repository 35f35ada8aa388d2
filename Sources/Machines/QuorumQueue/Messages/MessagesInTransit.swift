import Primitives

/// The messages that the broker may take out of a queue after it has stored them in another: those that the forwarder
/// of dead letters or a link holds, and those that an operator is moving. The set only grows.
package struct MessagesInTransit: Sendable {
    private var ordinals: [LogIndex: RangeSet<Int>] = [:]
    private var dueTimes: [MessageID: UInt64] = [:]

    /// `queue` is `inout` only to avoid a copy.
    package init(of queue: inout QueueMachine) {
        for consumer in queue.consumers where consumer.forwards { consumer.unsettled.forEach { add($0.messages) } }
        addMoves(of: &queue)
    }

    package mutating func add(_ delivery: Delivery) {
        ordinals[delivery.index, default: RangeSet()].insert(contentsOf: delivery.ordinals)
    }

    package mutating func addMoves(of queue: inout QueueMachine) {
        queue.backlog.reserved.all.forEach {
            add($0.message.run)
            if $0.message.status == .delayed { dueTimes[$0.position.messageID] = $0.message.due }
        }
    }

    private mutating func add(_ run: MessageRun) {
        let first = Int(run.first.ordinal)
        ordinals[run.first.index, default: RangeSet()].insert(contentsOf: first..<first + Int(run.count))
    }

    /// Returns `QueueMachine.liveRanges` together with those of these messages that have left the queue.
    package func merged(with liveRanges: [LiveRange]) -> [LiveRange] {
        var departed = ordinals
        for range in liveRanges { departed[range.index]?.remove(contentsOf: range.ordinals) }
        var ranges = liveRanges
        for (index, ordinals) in departed {
            for ordinal in ordinals.ranges.joined() {
                let due = dueTimes[MessageID(index: index, ordinal: UInt16(ordinal))] ?? 0
                ranges.append(
                    LiveRange(index: index, firstOrdinal: UInt16(ordinal), count: 1, due: WallTime(milliseconds: due)))
            }
        }
        return ranges.sorted { $0.place ?? $0.firstID < $1.place ?? $1.firstID }
    }
}

extension Consumer {
    fileprivate var forwards: Bool { options.takesDeadLetters || options.link != 0 }
}

extension Delivery {
    /// Whether the consumer is the forwarder of dead letters or a link. Copies of blocked dead letters do not count.
    package var isForForwarding: Bool {
        consumer.number != 0 && (deliveryRecord.death != nil || isForShovelOrFederation)
    }
}

extension QueueMachine {
    /// Whether a link is attached, or the forwarder of dead letters holds any.
    package var isForwarding: Bool {
        consumers.contains { $0.forwards && ($0.options.link != 0 && $0.isAttached || $0.unsettled.count > 0) }
    }

    /// The number of messages that links and the forwarder of dead letters hold, except for blocked dead letters.
    package var forwardingCount: Int {
        consumers.reduce(-backlog.deadLetters.blocked.count) { $1.forwards ? $0 + $1.unsettled.count : $0 }
    }
}

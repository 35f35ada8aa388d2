import Primitives
import Topology

/// Checks that a queue settles a dead letter only after its target has stored it, and that no target stores a dead
/// letter with a publishing ID twice.
struct DeadLetterCheck {
    private struct DeadLetter: Hashable {
        var death: DeadLetterRecords.Death
        var source: String
    }

    var targets: Set<GroupID> = []
    var hasLostTarget = false
    /// How often each dead letter was stored, including copies that were later lost with a majority of the disks.
    private var copies: [DeadLetter: Int] = [:]
    /// How often each death can have occurred, and how often each target has stored it with a publishing ID.
    private var possibleDeaths: [DeadLetterRecords.Death: Int] = [:]
    private var numberedCopies: [GroupID: [DeadLetter: Int]] = [:]
    /// For each target, the newest message at the last time when the target had no route.
    private var unroutableThrough: [String: UInt64] = [:]

    /// Must be called before each metadata change. The broker may drop a dead letter that has no route, as happens
    /// while a lost target queue is replaced.
    mutating func recordUnroutableTargets(in topology: Topology, newestMessage: Int) {
        for target in QueueProfile.deadLetterTargets where !hasRoute(to: target, in: topology) {
            unroutableThrough[target] = UInt64(newestMessage)
        }
    }

    /// Records the dead letters of the entry just applied to `model`, and describes one that was settled too early.
    mutating func check(_ model: QueueModel, in topology: Topology) -> String? {
        for (death, source, _) in model.deadLetters.stored {
            copies[DeadLetter(death: death, source: source), default: 0] += 1
        }
        for (death, stamp) in model.deadLetters.settled {
            guard let source = topology.queue(group: model.group)?.name else { return nil }
            let storedCount = copies[DeadLetter(death: death, source: source), default: 0]
            let settledCount = model.deadLetters.settlements[death, default: 0]
            let target = QueueProfile.deadLetterTarget(of: stamp, from: source)
            if storedCount < settledCount, hasRoute(to: target, in: topology),
                stamp.message > unroutableThrough[target, default: 0]
            {
                return "\(source) has settled \(settledCount) letters for death \(death.count) "
                    + "of message \(stamp.message), but \(target) has stored \(storedCount)"
            }
        }
        return nil
    }

    /// Must be called before a target's model is rebuilt.
    mutating func forget(_ group: GroupID) { numberedCopies[group] = nil }

    /// Describes a dead letter that the entry just applied to `model` has stored once too often.
    mutating func findDuplicate(_ model: QueueModel) -> String? {
        for death in model.deadLetters.possible { possibleDeaths[death, default: 0] += 1 }
        for (death, source, isNumbered) in model.deadLetters.stored where isNumbered {
            let deadLetter = DeadLetter(death: death, source: source)
            numberedCopies[model.group, default: [:]][deadLetter, default: 0] += 1
            guard numberedCopies[model.group]?[deadLetter] ?? 0 > max(1, possibleDeaths[death, default: 0]) else {
                continue
            }
            return "\(model.group) has stored death \(death.count) of message \(death.number) of publisher "
                + "\(death.publisher) from \(source) again"
        }
        return nil
    }

    private func hasRoute(to target: String, in topology: Topology) -> Bool {
        topology.queue(target) != nil
            && (target != QueueProfile.deadLetters || !topology.bindings(source: target, vhost: "/").isEmpty)
    }
}

import Primitives
import QuorumQueue
import Topology

extension MessageStamp {
    /// The headers by which queues may group the message. One key is frequent, and some messages have none.
    var keys: [(name: StaticString, value: String)] {
        var random = SeededRandom(seed: message)
        let key = min(random.next(below: 10), 7)
        return key == 0 ? [] : [("key", "k\(key)"), ("tenant", "t\(key % 3)")]
    }
}

/// Checks that message groups correspond to header values, without knowing the hash function.
struct KeyRecords {
    private var commonKeys: [UInt32: Set<String>] = [:]
    private var groups: [[String]: Set<UInt32>] = [:]

    /// Records a stored message, and returns whether its group fits the earlier ones.
    mutating func admit(_ stamp: MessageStamp, in group: UInt32, _ grouping: Grouping) -> Bool {
        if group == 0 { return grouping != .byArgument }
        if grouping == .never { return false }
        // A policy may have named either header.
        let keys = stamp.keys.prefix(grouping == .byPolicy ? 2 : 1).map(\.value)
        if keys.isEmpty || group == MessageGroup.keyless { return keys.isEmpty && group == MessageGroup.keyless }
        commonKeys[group, default: Set(keys)].formIntersection(keys)
        groups[keys, default: []].insert(group)
        return commonKeys[group] != [] && groups[keys, default: []].count <= keys.count
    }
}

extension QueueChecker {
    private func grouping(of queue: GroupID) -> Grouping? {
        topology.queue(group: queue).map { $0.name.hasPrefix("q") ? plan.profile(of: $0.name).grouping : .never }
    }

    /// Sets the order that consumers may expect of the newest message in grouped queues.
    func orderByKey(_ stamp: MessageStamp) {
        for index in Int(stamp.message) - 1..<published.count where published[index].orderingKey != nil {
            switch grouping(of: published[index].group) {
            case .never: break
            case .byArgument:
                published[index].orderingKey = OrderingKey(publisher: stamp.publisher, key: stamp.keys.first?.value)
            case .byPolicy, nil: published[index].orderingKey = nil
            }
        }
    }

    func checkKeys(_ model: inout QueueModel) {
        guard !model.work.stored.isEmpty, let grouping = grouping(of: model.group) else { return }
        for (stamp, group) in model.work.stored {
            if group != 0 { simulation.coverage.add(.groupedMessage) }
            if !model.work.keys.admit(stamp, in: group, grouping) {
                fail("group keys", "\(model.group) has message \(stamp.message) with \(stamp.keys) in group \(group)")
            }
        }
    }
}

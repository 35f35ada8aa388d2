package import Bench

/// The messages of one key are delivered in order, and each only after a consumer has acknowledged the one before.
/// Acknowledged messages are ignored, because a lost acknowledgement or a delayed delivery can repeat them.
package struct GroupRule: StormRule {
    package static let keys = 32

    /// For each key, the message that was delivered and is not acknowledged.
    private var inProgress = [Send?](repeating: nil, count: GroupRule.keys)
    /// For each key, the last delivered sequence of each publisher connection.
    private var lastSequences = [[UInt32: UInt64]](repeating: [:], count: GroupRule.keys)
    /// The acknowledged sequence numbers of each publisher connection.
    private var acknowledged: [UInt32: BitSet] = [:]

    package init() {}

    /// Runs of four messages share a key, so that the queue has to hold some back even without a backlog.
    package static func key(of send: Send) -> Int { Int(send.sequence / 4 % UInt64(keys)) }

    package mutating func deliver(_ delivery: StormDelivery) -> String? {
        let send = delivery.send
        guard acknowledged[send.connection]?.contains(send.sequence) != true else { return nil }
        let key = GroupRule.key(of: send)
        defer { inProgress[key] = send }
        if let last = lastSequences[key].updateValue(send.sequence, forKey: send.connection), last > send.sequence {
            return "delivered after send \(last), which has the same key"
        }
        guard let other = inProgress[key], other != send else { return nil }
        return "delivered while send \(other.sequence) of connection \(other.connection) held its key"
    }

    package mutating func acknowledge(_ send: Send) {
        _ = acknowledged[send.connection, default: BitSet()].insert(send.sequence)
        let key = GroupRule.key(of: send)
        if inProgress[key] == send { inProgress[key] = nil }
    }
}

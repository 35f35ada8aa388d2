package import Primitives

/// The members of one `$share/NAME/FILTER`, and the messages that none of them has room for.
package struct SharedSubscription: Sendable {
    /// The most messages that one member holds, if its Receive Maximum is not lower.
    static let prefetch: UInt16 = 100

    /// The number of messages that each member holds, by session.
    package internal(set) var members: [UInt64: Int] = [:]
    /// The connected members that have room, in round-robin order.
    var ready = Ring<UInt64>()
    package internal(set) var queue = Ring<UInt64>()
    var bytes = 0

    mutating func removeFromRotation(where isLeaving: (UInt64) -> Bool) {
        for _ in 0..<ready.count {
            if let member = ready.popFirst(), !isLeaving(member) { ready.append(member) }
        }
    }
}

extension StoredSession {
    /// The most unacknowledged messages that the session holds from one shared subscription.
    var sharedPrefetch: Int { Int(max(1, min(receiveMaximum, SharedSubscription.prefetch))) }

    func sharedMessageCount(from filter: Bytes) -> Int { sharedDeliveries.values.count { $0 == filter } }
}

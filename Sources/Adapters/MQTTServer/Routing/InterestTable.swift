import MQTT
import MQTTStore
import Primitives

struct LocalSubscription {
    let session: MQTTSession
    let options: SubscriptionOptions
    let identifier: UInt32

    /// A persistent session gets its QoS 1 and 2 messages from the store, so it needs only transient ones here.
    fileprivate var interest: Interest { session.isPersistent && options.qos != .atMostOnce ? .transient : .all }
}

struct MessageTargets {
    /// The subscriptions of this gateway's clients, for each matching filter that has some.
    var local: [[LocalSubscription]] = []
    var peers: [MeshPeer] = []
    /// Whether a client of this gateway, or of one that is reachable, gets the message without the store.
    var hasClients = false
    var needsStore = false
    /// Whether a subscription is known to match. The store may be needed for other reasons.
    var hasSubscribers = false

    var isEmpty: Bool { !hasClients && !needsStore && peers.isEmpty }
}

/// The topic filters of one virtual host and their subscribers: local clients, other gateways, and the MQTT store.
struct InterestTable {
    private struct RemoteInterest {
        let peer: MeshPeer
        let interest: Interest
        /// The gateway is sending its state again, and has not repeated this filter.
        var isStale = false
    }

    private struct Subscribers {
        /// Ascending by connection.
        var local: [LocalSubscription] = []
        /// The number of local subscriptions that want all messages.
        var fullInterestCount = 0
        var remote: [RemoteInterest] = []
        var store: Interest = []

        var localInterest: Interest { fullInterestCount > 0 ? .all : local.isEmpty ? [] : .transient }
        var isEmpty: Bool { local.isEmpty && remote.isEmpty && store.isEmpty }
    }

    private var filters = TopicMap<Subscribers>()
    private var slots: [Int] = []
    /// The subscriptions of this gateway's clients that want all messages.
    private(set) var fullInterestCount = 0

    var isEmpty: Bool { filters.count == 0 }

    var localInterests: [(filter: Bytes, interest: Interest)] {
        filters.slots.compactMap { slot in
            filters[slot: slot].flatMap { $0.local.isEmpty ? nil : (filters.key(at: slot), $0.localInterest) }
        }
    }

    func localInterest(in filter: Bytes) -> Interest { filters[filter]?.localInterest ?? [] }

    mutating func targets(of topic: UnsafeRawBufferPointer, isKept: Bool) -> MessageTargets {
        var targets = MessageTargets()
        let kind = Interest(isKept: isKept)
        slots.removeAll(keepingCapacity: true)
        filters.filters(matching: topic, into: &slots)
        for slot in slots {
            guard let subscribers = filters[slot: slot] else { continue }
            if !subscribers.local.isEmpty { targets.local.append(subscribers.local) }
            if subscribers.localInterest.contains(kind) { targets.hasClients = true }
            if subscribers.store.contains(kind) { targets.needsStore = true }
            for remote in subscribers.remote where remote.interest.contains(kind) {
                if remote.peer.isReachable { targets.hasClients = true }
                if !targets.peers.contains(where: { $0 === remote.peer }) { targets.peers.append(remote.peer) }
            }
        }
        targets.hasSubscribers = !targets.isEmpty
        return targets
    }

    /// Adds, replaces or, if `subscription` is nil, removes a client's subscription.
    ///
    /// - Returns: the interest of this gateway's clients in the filter, if it has changed.
    mutating func set(_ subscription: MQTTSubscription?, for filter: Bytes, of session: MQTTSession) -> Interest? {
        var total = fullInterestCount
        defer { fullInterestCount = total }
        return filters.update(filter) { value in
            InterestTable.change(&value) { subscribers in
                total -= subscribers.fullInterestCount
                defer { total += subscribers.fullInterestCount }
                let before = subscribers.localInterest
                let position = subscribers.local.partitioningIndex { $0.session.id >= session.id }
                if position < subscribers.local.count && subscribers.local[position].session === session {
                    if subscribers.local.remove(at: position).interest == .all { subscribers.fullInterestCount -= 1 }
                }
                if let subscription {
                    let added = LocalSubscription(
                        session: session, options: subscription.options, identifier: subscription.identifier)
                    subscribers.local.insert(added, at: position)
                    if added.interest == .all { subscribers.fullInterestCount += 1 }
                }
                return subscribers.localInterest == before ? nil : subscribers.localInterest
            }
        }
    }

    mutating func set(_ interest: Interest, in filter: Bytes, of peer: MeshPeer) {
        filters.update(filter) { value in
            InterestTable.change(&value) { subscribers in
                subscribers.remote.removeAll { $0.peer === peer }
                if !interest.isEmpty { subscribers.remote.append(RemoteInterest(peer: peer, interest: interest)) }
            }
        }
    }

    mutating func setStoreInterest(_ interest: Interest, in filter: Bytes) {
        filters.update(filter) { InterestTable.change(&$0) { $0.store = interest } }
    }

    mutating func removeStoreInterests() { changeAll { $0.store = [] } }

    mutating func markStale(_ peer: MeshPeer) {
        changeAll { subscribers in
            for index in subscribers.remote.indices where subscribers.remote[index].peer === peer {
                subscribers.remote[index].isStale = true
            }
        }
    }

    mutating func remove(_ peer: MeshPeer, onlyStale: Bool) {
        changeAll { $0.remote.removeAll { $0.peer === peer && ($0.isStale || !onlyStale) } }
    }

    private mutating func changeAll(_ change: (inout Subscribers) -> Void) {
        for slot in filters.slots { filters.update(slot: slot) { InterestTable.change(&$0, change) } }
    }

    private static func change<Result>(_ value: inout Subscribers?, _ change: (inout Subscribers) -> Result) -> Result {
        var subscribers = value.take() ?? Subscribers()
        let result = change(&subscribers)
        if !subscribers.isEmpty { value = subscribers }
        return result
    }
}

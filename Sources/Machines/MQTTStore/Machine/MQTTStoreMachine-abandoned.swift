import MQTT
package import Primitives

// A session is *abandoned* once it has been offline for `MQTTStoreRules.abandonedAfter`. If the operator has set that
// time, the session ends at once. Otherwise it stays until space runs short, when it would block publishers.
extension MQTTStoreMachine {
    /// Whether a session may be abandoned at the given time. False positives end with the next `diskAlarm` command.
    package func mayHaveAbandonedSessions(at now: WallTime) -> Bool { nextAbandonment.map { $0 <= now } ?? false }

    /// When `endAbandonedSessionsIfDue` may next have work, unless a command comes first.
    var nextEndOfAbandoned: WallTime? {
        guard let next = nextAbandonment, rules.expiryLimit != nil || freeRows <= 0 else { return nil }
        return next
    }

    private var nextAbandonment: WallTime? {
        guard let interval = rules.abandonedAfter, let since = queues.sessions.earliestAbsence else { return nil }
        return since + interval
    }

    /// The sessions that have been offline since this time or longer are abandoned.
    private var abandonmentCutoff: WallTime? {
        guard let interval = rules.abandonedAfter.map({ 1_000 * UInt64($0) }), interval <= time.milliseconds else {
            return nil
        }
        return WallTime(milliseconds: time.milliseconds - interval)
    }

    /// Runs after each entry. The operator's limit also applies to the sessions that were stored before it was set.
    mutating func endAbandonedSessionsIfDue() {
        guard nextEndOfAbandoned.map({ $0 <= time }) == true else { return }
        endAbandonedSessions(.storeFull)
    }

    /// Ends abandoned sessions for one step of work, oldest first, and returns whether there were any.
    @discardableResult mutating func endAbandonedSessions(_ shortage: SpaceShortage) -> Bool {
        guard let cutoff = abandonmentCutoff else { return false }
        let start = work
        return endSessions(shortage) { queues in
            queues.work - start < queues.rules.workPerStep ? queues.sessions.popSession(offlineSince: cutoff) : nil
        }
    }

    /// Ends the abandoned sessions for whose sake a message would be refused, and returns whether there were any.
    mutating func endAbandonedSessions(blocking recipients: MessageRecipients) -> Bool {
        guard !recipients.isStoreFull else { return endAbandonedSessions(.storeFull) }
        guard let cutoff = abandonmentCutoff, !planted(.abandonedSessionKept) else { return false }
        var blockers = Set(recipients.fullSessions.filter { queues.sessions.isOffline($0, since: cutoff) })
        for filter in recipients.fullFilters {
            // A shared subscription ends only with its last member.
            guard let members = queues.shared[filter]?.members.keys,
                members.allSatisfy({ queues.sessions.isOffline($0, since: cutoff) })
            else { continue }
            blockers.formUnion(members)
        }
        var numbers = blockers.sorted().makeIterator()
        return endSessions(.sessionFull) { _ in numbers.next() }
    }

    private mutating func endSessions(_ shortage: SpaceShortage, next: (inout SessionQueues) -> UInt64?) -> Bool {
        var clientIDs: [Bytes] = []
        let lostBefore = queues.losses.abandoned
        while let number = next(&queues), let clientID = queues.sessions.read(number, { $0.clientID }) {
            clientIDs.append(clientID)
            endSession(number)
        }
        // An end at the operator's limit is an ordinary expiry.
        if rules.expiryLimit == nil && !clientIDs.isEmpty {
            let messages = queues.losses.abandoned - lostBefore
            queues.effects.append(.endedAbandoned(clientIDs: clientIDs, messages: messages, shortage))
        }
        return !clientIDs.isEmpty
    }

    /// Up to release 0.5.0, every longer expiry interval was stored as one day by default. What those clients asked for
    /// is unknown, so their sessions do not expire until they have connected again.
    mutating func liftFormerDefaultLimit() {
        for number in queues.sessions.clients.values
        where queues.sessions.read(number, { $0.expiry }) == MQTTStoreRules.day {
            queues.sessions.update(number) { session in
                session.expiry = Connect.neverExpires
                // A will stays due when it was.
                session.will = session.will.map {
                    StoredWill(
                        message: $0.message, topic: $0.topic, delay: min($0.delay, MQTTStoreRules.day),
                        isEmpty: $0.isEmpty)
                }
            }
        }
    }
}

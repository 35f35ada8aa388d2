package import ManagementFormat

/// Notes about parked messages, which are dead letters that their source queue still holds.
package enum ParkedMessages {
    package static let advice =
        "'warren queue browse QUEUE --parked' lists parked messages; 'warren queue requeue', 'move' and 'remove' "
        + "act on them."

    package static func note(_ parked: AffectedQueues) -> String {
        var queueCounts = parked.queues.map { queue -> String in
            let queueCount = "\(queue.messages.inline) in '\(queue.name)'"
            return queue.vhost == "/" ? queueCount : "\(queueCount) of virtual host '\(queue.vhost)'"
        }
        if parked.count > queueCounts.count { queueCounts.append("and more in other queues") }
        let subject = parked.messages == 1 ? "1 message is" : "\(parked.messages.inline) messages are"
        return "\(subject) parked: \(queueCounts.joined(separator: ", ")). \(advice)"
    }
}

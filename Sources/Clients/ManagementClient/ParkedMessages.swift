package import ManagementFormat

/// Notes about parked messages, which are dead letters that their source queue still holds.
package enum ParkedMessages {
    package static let advice =
        "'warren queue browse QUEUE --parked' lists parked messages; 'warren queue requeue', 'move' and 'remove' "
        + "act on them."

    /// - Parameter summary: the member `parked_queues` of `/api/warren/health`.
    package static func note(_ summary: JSON) -> String {
        let messages = summary["messages"]?.integer
        var queueCounts = (summary["queues"]?.array ?? []).map { queue -> String in
            let vhost = queue["vhost"]?.text ?? "/"
            let queueCount = "\((queue["messages"]?.integer).inline) in '\(queue["name"]?.text ?? "")'"
            return vhost == "/" ? queueCount : "\(queueCount) of virtual host '\(vhost)'"
        }
        if summary["count"]?.integer ?? 0 > Int64(queueCounts.count) { queueCounts.append("and more in other queues") }
        let subject = messages == 1 ? "1 message is" : "\(messages.inline) messages are"
        return "\(subject) parked: \(queueCounts.joined(separator: ", ")). \(advice)"
    }
}

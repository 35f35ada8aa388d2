package import ManagementFormat

/// Queues as `warren queue list` prints them.
package enum QueueListing {
    /// A row for each queue of `/api/queues`; with the course of its length where it has samples.
    package static func table(_ queues: [JSON]) -> String {
        let courses = queues.map { QueuePage.course(of: $0)?.text() }
        var table = TextTable([
            "queue", "vhost", "type", "leader", "online", "ready", "unacked", "consumers", "state",
            courses.contains { $0 != nil } ? QueuePage.heading(width: QueuePage.courseWidth) : "",
        ])
        for (queue, course) in zip(queues, courses) {
            let members = queue["members"]?.array?.count ?? 0
            let online = queue["online"]?.array?.count ?? 0
            table.append([
                queue["name"]?.text ?? "", queue["vhost"]?.text ?? "", queue["type"]?.text ?? "",
                (queue["leader"] ?? queue["node"])?.text ?? "", members == 0 ? "" : "\(online)/\(members)",
                queue["messages_ready"]?.text ?? "", queue["messages_unacknowledged"]?.text ?? "",
                queue["consumers"]?.text ?? "", queue["state"]?.text ?? "", course ?? "",
            ])
        }
        return table.text
    }

    /// A row for each member of one object.
    package static func details(_ object: JSON) -> String {
        var table = TextTable(["field", "value"])
        guard case .object(let members) = object else { return table.text }
        for (name, value) in members.sorted(by: { $0.key < $1.key }) { table.append([name, value.text]) }
        return table.text
    }
}

extension JSON {
    /// Whether a queue, as the API lists it, has members on several nodes, whatever its type: exclusive and auto-delete
    /// ones go with their node.
    var isReplicatedQueue: Bool { self["exclusive"]?.bool != true && self["auto_delete"]?.bool != true }
}

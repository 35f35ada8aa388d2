package import ManagementFormat

/// MQTT stores, clients, sessions and retained messages as `warren mqtt` prints them.
package enum MQTTListing {
    package static func stores(_ stores: [MQTTStoreView]) -> String {
        guard !stores.isEmpty else {
            return "No client has needed a persistent session, a will, a shared subscription or a retained message yet."
        }
        var table = TextTable([
            "vhost", "state", "leader", "online", "sessions", "connected", "subscriptions", "queued", "retained",
            "message_bytes", "free_bytes",
        ])
        for store in stores {
            table.append([
                store.vhost, store.state, store.leader ?? "", "\(store.online.count)/\(store.members.count)",
                store.sessions.cell, store.connected_sessions.cell, store.subscriptions.cell,
                store.queued_messages.cell, store.retained_messages.cell, store.message_bytes.cell,
                store.free_bytes.cell,
            ])
        }
        return table.text
    }

    /// - Parameter connections: elements of `/api/connections` that have the member `mqtt`.
    package static func clients(_ connections: [JSON]) -> String {
        var table = TextTable([
            "client_id", "persistent", "subscriptions", "unacknowledged", "waiting", "dropped", "vhost", "user",
            "protocol", "node", "from",
        ])
        for connection in connections {
            let client = connection["mqtt"] ?? .null
            table.append(
                client.cells(
                    "client_id", "persistent", "subscriptions", "unacknowledged_messages", "waiting_messages",
                    "dropped_messages") + connection.cells("vhost", "user", "protocol", "node")
                    + [connection.cells("peer_host", "peer_port").joined(separator: ":")])
        }
        return table.text
    }

    package static func sessions(_ sessions: [MQTTSessionView], _ clock: LocalClock) -> String {
        var table = TextTable([
            "client_id", "user", "node", "queued", "queued_bytes", "subscriptions", "will", "since", "expires",
        ])
        for session in sessions {
            table.append([
                session.client_id, session.user, session.node ?? "offline", "\(session.queued_messages)",
                session.queued_bytes.cell, "\(session.subscription_count)", session.will_topic ?? "",
                clock.text(session.since), session.expires_at.map(clock.text) ?? (session.connected ? "" : "never"),
            ])
        }
        return table.text
    }

    package static func session(_ session: MQTTSessionView, _ clock: LocalClock) -> String {
        var table = TextTable(["filter", "qos", "no_local", "retain_as_published", "identifier"])
        for row in session.subscriptions ?? [] {
            table.append([
                row.filter, "\(row.qos)", "\(row.no_local)", "\(row.retain_as_published)", row.identifier.cell,
            ])
        }
        return sessions([session], clock) + "\n\n" + table.text
    }

    package static func retained(_ messages: [RetainedMessageView], _ clock: LocalClock) -> String {
        var table = TextTable(["topic", "qos", "stored", "bytes", "payload"])
        for message in messages {
            let text = (message.payload_encoding == "base64" ? "base64:" : "") + message.payload
            table.append([
                message.topic, "\(message.qos)", clock.text(message.stored_at), "\(message.payload_bytes)", text,
            ])
        }
        return table.text
    }
}

extension JSON {
    fileprivate func cells(_ members: String...) -> [String] { members.map { self[$0]?.text ?? "" } }
}

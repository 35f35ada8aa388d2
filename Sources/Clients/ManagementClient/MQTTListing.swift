package import ManagementFormat

/// MQTT stores, clients, sessions and retained messages as `warren mqtt` prints them.
package enum MQTTListing {
    package static func stores(_ stores: [JSON]) -> String {
        guard !stores.isEmpty else {
            return "No client has needed a persistent session, a will, a shared subscription or a retained message yet."
        }
        var table = TextTable([
            "vhost", "state", "leader", "online", "sessions", "connected", "subscriptions", "queued", "retained",
            "message_bytes", "free_bytes",
        ])
        for store in stores {
            let online = ["online", "members"].map { (store[$0]?.array?.count).inline }.joined(separator: "/")
            table.append(
                store.cells("vhost", "state", "leader") + [online]
                    + store.cells(
                        "sessions", "connected_sessions", "subscriptions", "queued_messages", "retained_messages",
                        "message_bytes", "free_bytes"))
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

    package static func sessions(_ sessions: [JSON], _ clock: LocalClock) -> String {
        var table = TextTable([
            "client_id", "user", "node", "queued", "queued_bytes", "subscriptions", "will", "since", "expires",
        ])
        for session in sessions {
            let end = session["expires_at"]?.integer.map(clock.text) ?? (session["connected"] == true ? "" : "never")
            table.append(
                session.cells("client_id", "user") + [session["node"]?.text ?? "offline"]
                    + session.cells("queued_messages", "queued_bytes", "subscription_count", "will_topic")
                    + [session["since"]?.integer.map(clock.text) ?? "", end])
        }
        return table.text
    }

    package static func session(_ session: JSON, _ clock: LocalClock) -> String {
        var table = TextTable(["filter", "qos", "no_local", "retain_as_published", "identifier"])
        for subscription in session["subscriptions"]?.array ?? [] {
            table.append(subscription.cells("filter", "qos", "no_local", "retain_as_published", "identifier"))
        }
        return sessions([session], clock) + "\n\n" + table.text
    }

    package static func retained(_ messages: [JSON], _ clock: LocalClock) -> String {
        var table = TextTable(["topic", "qos", "stored", "bytes", "payload"])
        for message in messages {
            let prefix = message["payload_encoding"] == "base64" ? "base64:" : ""
            table.append(
                message.cells("topic", "qos") + [message["stored_at"]?.integer.map(clock.text) ?? ""]
                    + message.cells("payload_bytes") + [prefix + (message["payload"]?.text ?? "")])
        }
        return table.text
    }
}

extension JSON {
    fileprivate func cells(_ members: String...) -> [String] { members.map { self[$0]?.text ?? "" } }
}

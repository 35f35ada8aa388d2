package import ManagementFormat

/// Streams and their messages as `warren stream` prints them.
package enum StreamListing {
    package static func table(_ streams: [QueueSummary], _ clock: LocalClock) -> String {
        var table = TextTable([
            "stream", "vhost", "leader", "online", "messages", "first_offset", "oldest", "disk_bytes", "consumers",
            "max_lag", "state", streams.contains(where: \.hasLastKnownCounts) ? "counts" : "",
        ])
        for stream in streams {
            table.append([
                stream.name, stream.vhost, stream.leader ?? "", stream.onlineCell, stream.messages.inline,
                stream.first_offset.cell, stream.first_timestamp.map(clock.text) ?? "",
                stream.disk_bytes.cell, stream.consumers.inline, stream.max_offset_lag.cell, state(of: stream),
                stream.countsCell,
            ])
        }
        return table.text
    }

    private static func state(of stream: QueueSummary) -> String {
        guard let missing = stream.missing_messages else { return stream.state }
        let note = "messages missing on \(missing.count) of \((stream.members?.count).inline) replicas"
        return stream.state == "running" ? note : "\(stream.state), \(note)"
    }

    /// One message on one line: its offset, time, routing key and body.
    package static func line(_ message: StreamMessageView, _ clock: LocalClock) -> String {
        var cells = ["\(message.offset)", message.timestamp.map(clock.text) ?? ""]
        if let reason = message.unreadable {
            cells.append("(\(reason))")
        } else {
            let prefix = message.payload_encoding == "base64" ? "base64:" : ""
            cells += [message.routing_key ?? "", prefix + (message.payload ?? "")]
        }
        return cells.map(\.printable).joined(separator: "  ")
    }

    /// The extent of a stream, followed by a row for each stored offset and each connected consumer.
    package static func offsets(_ stream: StreamOffsets) -> String {
        let (first, next) = (stream.first_offset, stream.next_offset)
        let extent =
            first == next
            ? "The stream is empty. Its next offset is \(next)." : "The stream holds offsets \(first) to \(next - 1)."
        var table = TextTable(["name", "kind", "offset", "lag"])
        for (rows, kind) in [(stream.offsets, "stored"), (stream.consumers ?? [], "connected")] {
            for row in rows { table.append([row.name, kind, row.offset.text, row.offset_lag.cell]) }
        }
        return extent + "\n" + table.text
    }
}

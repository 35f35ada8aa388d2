package import ManagementFormat

/// What `warren status --recovery` shows: what the last start of a node read, and how long it took.
package struct RecoveryListing: Sendable {
    package let json: JSON

    /// - Parameter json: the response of `/api/nodes/NAME/recovery`.
    package init(_ json: JSON) { self.json = json }

    /// Requests the recovery report of the node that answers.
    package init(_ client: ManagementClient) async throws(ManagementFailure) {
        let node = try await client.overview().node ?? ""
        json = try await client.get(["nodes", node, "recovery"])
    }

    private var rows: [JSON] {
        (json["metadata"].map { [$0] } ?? []) + (json["queues"]?.array ?? [])
    }

    /// Whether every Raft group has applied the entries that were on disk at startup.
    package var isCaughtUp: Bool { rows.allSatisfy { $0["caught_up"]?.bool == true } }

    package var text: String {
        func number(_ path: String...) -> String {
            path.reduce(Optional(json)) { $0?[$1] }?.text ?? "?"
        }
        let store =
            "\(number("store", "segments")) segments, \(number("store", "sealed_segments")) of them sealed, "
            + "\(number("store", "frames")) frames, \(number("store", "records")) records; "
            + "\(number("store", "bytes_read")) bytes read, \(number("store", "torn_bytes")) torn; "
            + "\(number("store", "damaged_records")) records damaged, \(number("store", "lost_frames")) frames lost"
        let scrub =
            "\(number("scrub", "passes")) passes, \(number("scrub", "segments")) segments, "
            + "\(number("scrub", "bytes")) bytes; \(number("scrub", "damaged_segments")) segments damaged"
        let damage =
            "\(number("scrub", "damaged_entries")) entries found, \(number("scrub", "repaired_entries")) repaired, "
            + "\(number("scrub", "rewritten_records")) other records rewritten"
        let isClean = json["store"]?["clean_stop"]?.bool == true
        let isFirst = json["incarnation"]?.integer == 1
        let startKind = isFirst ? "with a new data directory" : isClean ? "after a clean shutdown" : "after a crash"
        return """
            \(number("node")), start \(number("incarnation")), \(startKind)
            store   opened in \(number("open_milliseconds")) ms: \(store)
            scrub   \(scrub)
            damage  \(damage)

            \(table)

            \(verdict)
            """
    }

    /// One row for the metadata, and one for each queue.
    package var table: String {
        var table = TextTable([
            "queue", "vhost", "entries", "bytes", "snapshot", "snapshot bytes", "replayed", "missing", "damaged",
            "repaired", "caught up", "leader",
        ])
        for row in rows {
            func cell(_ name: String) -> String { row[name]?.text ?? "" }
            let time = row["caught_up_milliseconds"].map { "\($0.text) ms" } ?? "not yet"
            let name = row["vhost"]?.string == "" ? "(metadata)" : cell("name")
            table.append([
                name, cell("vhost"), cell("entries"), cell("entry_bytes"), cell("snapshot_index"),
                cell("snapshot_bytes"), cell("replayed"), cell("missing"), cell("damaged"), cell("repaired"), time,
                cell("leader"),
            ])
        }
        return table.text
    }

    /// One line that names the Raft groups that are still catching up, if any.
    package var verdict: String {
        let laggingGroups = rows.filter { $0["caught_up"]?.bool != true }
        guard !laggingGroups.isEmpty else { return "everything found is applied" }
        let names = laggingGroups.prefix(10).map { $0["vhost"]?.string == "" ? "(metadata)" : $0["name"]?.text ?? "" }
        return "\(laggingGroups.count) still catching up: " + names.joined(separator: ", ")
            + (laggingGroups.count > 10 ? ", …" : "")
    }
}

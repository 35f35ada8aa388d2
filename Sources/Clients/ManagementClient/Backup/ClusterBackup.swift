import Foundation
package import ManagementFormat
import NIOCore
import Primitives
import Topology

/// The totals of a backup or a restore.
package struct BackupSummary: Hashable, Sendable {
    /// The number of quorum queues and streams.
    package var queues = 0
    package var messages: UInt64 = 0
    /// The number of messages that a full queue refused, by queue.
    package var refused: [String: Int] = [:]
    /// The shovels and federation upstreams of the backup that are paused after a restore.
    package var pausedLinks = 0
    package var pausedQueues = 0
    /// Nil if there is no MQTT store.
    package var mqtt: MQTTContents?
    /// The MQTT sessions that a restore skipped, because they already existed.
    package var existingSessions = 0
    /// The messages in the histories of queues. They are not part of `messages`.
    package var historyMessages: UInt64 = 0
    /// One line for each omitted queue history, each range of lost offsets, and each restored shovel that does not
    /// resume at its old position.
    package var omissions: [String] = []
    /// Whether a stream or a history lacks messages that no operator has given up.
    package var lacksMessages = false
}

/// Backs up a running cluster's definitions and durable queues to a file, and restores them. Each queue is a
/// point-in-time copy of its confirmed messages that are not yet acknowledged.
package struct ClusterBackup: Sendable {
    private let client: ManagementClient

    /// - Parameter client: must log in as an administrator, at any node.
    package init(_ client: ManagementClient) { self.client = client }

    // MARK: Backup

    /// - Parameter path: a file at this path is replaced once the backup is complete, unless the backup lacks messages.
    /// - Throws: `ManagementFailure`, `BackupFailure`.
    package func write(to path: String) async throws -> BackupSummary {
        let path = try BackupFile.target(path)
        var file = try BackupFile(beside: path)
        do {
            var summary = try await writeAll(to: &file)
            // The earlier backup may have the last copy of the lost messages.
            let keepsEarlierBackup = summary.lacksMessages && access(path, F_OK) == 0
            let destination = keepsEarlierBackup ? path + ".incomplete" : path
            try BackupFile.move(file.path, to: destination)
            if keepsEarlierBackup {
                summary.omissions.append("\(path) is unchanged, and this backup is in \(destination)")
            }
            return summary
        } catch {
            unlink(file.path)
            throw error
        }
    }

    private func writeAll(to file: inout BackupFile) async throws -> BackupSummary {
        let links = try await LinkBackup(client: client).read()
        let pass = try await BackupPass.write(to: &file, client: client)
        var summary = pass.summary
        let defined = Set(pass.catalog.vhosts)
        let stores = try await client.retrying { try await client.get(["warren", "mqtt"]) }
        for vhost in try stores.decoded(as: [MQTTStoreView].self).map(\.vhost) where defined.contains(vhost) {
            let total = try await write(mqttStoreOf: vhost, to: &file, after: summary.mqtt ?? MQTTContents())
            summary.mqtt = total ?? summary.mqtt
        }
        var notes: [String: JSON] = ["omissions": .array(summary.omissions.map { .string($0) })]
        if let links { notes["links"] = .array(try await LinkBackup(client: client).droppingStalePositions(links)) }
        if !pass.pauses.entries.isEmpty { notes["pauses"] = .array(pass.pauses.entries) }
        try file.append(.end(messages: summary.messages, notes: Bytes("\(JSON.object(notes))")))
        try file.finish()
        return summary
    }

    /// - Returns: the totals including this store; nil if it was deleted.
    private func write(
        mqttStoreOf vhost: String, to file: inout BackupFile, after earlierTotals: MQTTContents
    ) async throws -> MQTTContents? {
        let start = file.offset
        var cursor = ""
        var total = earlierTotals
        do {
            repeat {
                let answer = try await client.retrying { try await client.mqttBackupPage(of: vhost, from: cursor) }
                guard let end = answer.firstIndex(of: UInt8(ascii: "\n")) else {
                    throw ManagementFailure.malformed("a page of an MQTT store has no cursor")
                }
                let header: MQTTPageHeader = try ManagementClient.decode(Array(answer[..<end])).decoded()
                cursor = header.next.string ?? ""
                total = total.adding(header.contents)
                try file.require(version: 2)
                try file.append(.mqtt(vhost: vhost, page: Bytes(Array(answer[(end + 1)...]))))
            } while !cursor.isEmpty
            return total
        } catch ManagementFailure.refused(status: 404, _) {
            try file.truncate(to: start)
            return nil
        }
    }

    // MARK: Restore

    /// Imports the definitions, and then restores the messages into their queues, which must be empty.
    ///
    /// - Parameters:
    ///   - attempt: the ID of an interrupted restore of this file, to resume it. Its restored messages are kept.
    ///   - onBegin: called with the ID of a new attempt before anything is changed.
    /// - Throws: `ManagementFailure` and `BackupFailure`; nothing is changed when the file is damaged, or a queue has
    ///   messages or other arguments.
    package func restore(
        from path: String, attempt: UInt64? = nil, onBegin: (UInt64) -> Void = { _ in }
    ) async throws -> BackupSummary {
        let content = try check(path)
        if let attempt {
            guard RestoreAttempt(attempt).isMeant(for: content.checksum) else {
                throw BackupFailure(path, "is not the backup that attempt \(attempt) started with")
            }
        } else {
            try await checkQueues(content.queues)
        }
        let name = attempt ?? RestoreAttempt(of: content.checksum).number
        if attempt == nil { onBegin(name) }
        do {
            return try await restoreAll(from: path, name, content)
        } catch {
            throw BackupFailure(description: "\(error). To resume, run: warren restore \(path) --continue \(name)")
        }
    }

    private func restoreAll(from path: String, _ attempt: UInt64, _ content: CheckedFile) async throws -> BackupSummary
    {
        var file = try BackupFile(reading: path)
        var summary = BackupSummary()
        var queue = QualifiedQueue(vhost: "", name: "")
        var next: UInt64 = 0
        var restoringUser: JSON?
        var parameters: [JSON] = []
        while let section = try file.next() {
            switch section {
            case .definitions(let text):
                guard case .object(var definitions) = try ManagementClient.decode([UInt8](text.toArray())) else {
                    throw BackupFailure(path, "contains no definitions")
                }
                let users = definitions["users"]?.array ?? []
                restoringUser = users.first { $0["name"]?.string == client.user }
                definitions["users"] = .array(users.filter { $0["name"]?.string != client.user })
                parameters = definitions["parameters"]?.array ?? []
                definitions["parameters"] = .array(parameters.map(\.pausedIfLink))
                _ = try await client.importDefinitions(Array("\(JSON.object(definitions))".utf8), into: nil)
                try await content.pauses.restore(through: client, &summary)
                summary.pausedLinks = try await countPaused(parameters.filter(\.isLink))
                // Histories come first. Otherwise a consumer's acknowledgements could start a new history, which would
                // block the restore of the saved one.
                if content.hasHistories {
                    try await StreamBackup.restoreHistories(from: path, client: client, &summary)
                }
            case .queue(let vhost, let name):
                queue = QualifiedQueue(vhost: vhost, name: name)
                next = 0
                summary.queues += 1
            case .messages(let bytes):
                let messages = bytes.withUnsafeBytes { ByteBuffer(bytes: $0) }
                // The node needs the restored policies to assign the messages to their groups.
                let query = "publisher=\(attempt)&first=\(next)&\(Queries.current)"
                // A retry is safe if a node fails before it responds, because the queue discards duplicates.
                let answer = try await client.retrying {
                    try await client.restore(messages, to: queue.path + ["restore"], query: query)
                }
                next += UInt64(try answer.required("messages"))
                let refused = Int(try answer.required("refused"))
                if refused > 0 { summary.refused["\(queue)", default: 0] += refused }
            case .chunks(let bytes):
                let part = bytes.withUnsafeBytes { ByteBuffer(bytes: $0) }
                _ = try await client.retrying { try await client.restore(part, to: queue.path + ["chunks"]) }
            case .mqtt(let vhost, let page):
                let body = page.withUnsafeBytes { ByteBuffer(bytes: $0) }
                let path = ["warren", "mqtt", vhost, "backup"]
                let answer = try await client.retrying { try await client.restore(body, to: path) }
                let result = try answer.decoded(as: MQTTRestoreResult.self)
                let store = "the MQTT store of virtual host '\(vhost)'"
                if result.refused > 0 { summary.refused[store, default: 0] += result.refused }
                summary.mqtt = (summary.mqtt ?? MQTTContents()).adding(result.contents)
                summary.existingSessions += result.existing_sessions
            case .history: break
            case .end(let messages, _):
                summary.messages = messages
                summary.omissions += (content.notes["omissions"]?.array ?? []).compactMap(\.string)
                let links = content.notes["links"]?.array
                summary.omissions += try await LinkBackup(client: client).restore(links, parameters: parameters)
            }
        }
        // Import the restoring user last, because that may change the password in use.
        if let restoringUser {
            _ = try await client.importDefinitions(Array("\(["users": [restoringUser]] as JSON)".utf8), into: nil)
        }
        return summary
    }

    /// Counts the links of a backup that are paused now. A link that the cluster already had keeps its state.
    private func countPaused(_ links: [JSON]) async throws -> Int {
        guard !links.isEmpty else { return 0 }
        func name(_ link: JSON) -> [JSON?] { [link["component"], link["vhost"], link["name"]] }
        let restoredNames = Set(links.map(name))
        let parameters = try await client.retrying { try await client.get(["parameters"], query: Queries.current) }
        return (parameters.array ?? []).count { $0["paused"]?.bool == true && restoredNames.contains(name($0)) }
    }

    private struct CheckedFile {
        let queues: [QualifiedQueue: JSON]
        let checksum: UInt32
        let hasHistories: Bool
        let notes: JSON

        var pauses: PauseBackup { PauseBackup(entries: notes["pauses"]?.array ?? []) }
    }

    /// Reads the whole file, so that damage is found before anything is changed.
    private func check(_ path: String) throws -> CheckedFile {
        var file = try BackupFile(reading: path)
        var arguments: [QualifiedQueue: JSON] = [:]
        var queues: [QualifiedQueue: JSON] = [:]
        var notes: JSON?
        var hasHistories = false
        while let section = try file.next() {
            switch section {
            case .definitions(let text):
                for queue in try ManagementClient.decode([UInt8](text.toArray()))["queues"]?.array ?? [] {
                    if let queueID = QualifiedQueue(queue) { arguments[queueID] = queue["arguments"] }
                }
            case .queue(let vhost, let name):
                let queueID = QualifiedQueue(vhost: vhost, name: name)
                queues[queueID] = arguments[queueID] ?? [:]
            case .messages, .chunks, .mqtt: break
            case .history: hasHistories = true
            case .end(_, let text):
                notes = text.isEmpty ? JSON.null : try ManagementClient.decode([UInt8](text.toArray()))
            }
        }
        guard let notes else { throw BackupFailure(path, "is incomplete: the backup was interrupted") }
        return CheckedFile(queues: queues, checksum: file.checksum, hasHistories: hasHistories, notes: notes)
    }

    private func checkQueues(_ queues: [QualifiedQueue: JSON]) async throws {
        var nonEmpty: [QualifiedQueue] = []
        var nonEmptyStreams: [QualifiedQueue] = []
        var mismatched: [QualifiedQueue] = []
        var nodes = NodeClients(client)
        for queueInfo in try await client.list(["queues"]) {
            guard let queue = QualifiedQueue(queueInfo), let arguments = queues[queue] else { continue }
            if queueInfo["arguments"] != arguments && !queue.isDelayQueue { mismatched.append(queue) }
            // A node without a replica of the queue does not know its messages.
            let queueSummary = try await client.retrying { () -> QueueSummary? in
                guard let state = try await nodes.leader(of: queue)?.get(queue.path) else { return nil }
                guard case let summary = QueueSummary(json: state), summary.messages != nil,
                    summary.counts_stale != true
                else {
                    throw ManagementFailure.refused(status: 503, reason: "the length of \(queue) is unknown")
                }
                return summary
            }
            guard let queueSummary else { continue }
            if queueInfo.isStreamType {
                if queueSummary.messages != 0 { nonEmptyStreams.append(queue) }
            } else if queueSummary.messages != 0 || queueSummary.messages_delayed != 0 || queueSummary.messages_dlx != 0
            {
                nonEmpty.append(queue)
            }
        }
        guard mismatched.isEmpty && nonEmpty.isEmpty && nonEmptyStreams.isEmpty else {
            let problems = [
                (nonEmpty, "messages: purge them"), (nonEmptyStreams, "messages: delete them"),
                (mismatched, "other arguments: delete them"),
            ]
            throw BackupFailure(
                description: problems.filter { !$0.0.isEmpty }.map { queues, problem in
                    queues.map(\.description).joined(separator: ", ") + " \(queues.count > 1 ? "have" : "has") "
                        + problem
                }.joined(separator: "; ") + ", or restore into another cluster")
        }
    }
}

extension JSON {
    fileprivate var isLink: Bool { ["shovel", "federation-upstream"].contains(self["component"]?.string ?? "") }

    /// The cluster that the backup came from may still run the link, and a second copy would take its messages.
    fileprivate var pausedIfLink: JSON {
        guard isLink, case .object(var members) = self else { return self }
        members["paused"] = .bool(true)
        return .object(members)
    }
}

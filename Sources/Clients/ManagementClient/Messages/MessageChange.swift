package import ManagementFormat

/// Applies one action to a selection of messages, request by request, and adds up the results.
package struct MessageChange: Sendable {
    package enum Action: Sendable {
        case remove, requeue
        case redrive(trustsHeaders: Bool)
        case move(destination: String, keepsAddress: Bool)
    }

    /// The maximum number of skipped IDs, and of notes, to keep.
    private static let listLimit = 100

    private let action: Action
    private let isDryRun: Bool
    package private(set) var query: MessageQuery
    package private(set) var changed: Int64 = 0
    package private(set) var skipped: Int64 = 0
    package private(set) var skippedIDs: [JSON] = []
    package private(set) var notes: [JSON] = []

    package init(_ action: Action, of query: MessageQuery, isDryRun: Bool) {
        self.action = action
        self.query = query
        self.isDryRun = isDryRun
    }

    /// Sends one request, which runs for about two seconds. Unless this is a dry run, the query must have an `end`, so
    /// that a repeated request selects no further messages.
    package mutating func step(_ messages: QueueMessages) async throws(ManagementFailure) {
        var request = query.request
        request["dry_run"] = .bool(isDryRun)
        switch action {
        case .remove, .requeue: request["all"] = true
        case .redrive(let trustsHeaders):
            request["to_origin"] = true
            request["trust_headers"] = .bool(trustsHeaders)
        case .move(let destination, let keepsAddress):
            request["destination"] = .string(destination)
            if keepsAddress { request["keep_address"] = true }
        }
        let answer = try await messages.change(action, request)
        let count = try answer.required("messages")
        // A brief answer omits `skipped`, which is then 0.
        let skippedNow = answer["skipped"]?.integer ?? 0
        // A skipped message counts towards the query's limit, but an ID that matches no message does not.
        query.advance(past: answer, found: request["ids"] == nil ? count &+ skippedNow : count)
        changed &+= count
        skipped &+= skippedNow
        skippedIDs += (answer["skipped_ids"]?.array ?? []).prefix(Self.listLimit - skippedIDs.count)
        for note in answer["notes"]?.array ?? [] where notes.count < Self.listLimit && !notes.contains(note) {
            notes.append(note)
        }
    }

    package var json: JSON {
        let next = query.isFinished ? nil : query.after
        return [
            "messages": .integer(changed), "skipped": .integer(skipped), "skipped_ids": .array(skippedIDs),
            "notes": .array(notes), "dry_run": .bool(isDryRun), "finished": .bool(query.isFinished),
            "next": next.map(JSON.string) ?? .null, "end": query.end.map(JSON.string) ?? .null,
        ]
    }
}

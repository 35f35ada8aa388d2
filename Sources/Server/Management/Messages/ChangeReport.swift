import Gateway
import Hummingbird
import Logging
import QuorumQueue

/// The response to a request that changes individual messages. Fields that are nil are omitted.
struct ChangeReport: ResponseEncodable, Sendable {
    private static let idLimit = 100
    private static let noteLimit = 20

    static let inTransitNote = "Some dead letters may be on their way to a target queue that has not answered."

    /// The number of messages that were changed, or that would be in a dry run.
    var messages = 0
    var skipped: Int? = 0
    var skipped_ids: [String]? = []
    var notes: [String]? = []
    var next: String?
    var end: String?
    var scanned: Int?
    var total: Int?

    mutating func skip(_ ids: [MessageID], _ reason: @autoclosure () -> String) {
        guard !ids.isEmpty else { return }
        let listedIDs = ids.prefix(ChangeReport.idLimit - (skipped_ids?.count ?? 0))
        skipped? += ids.count
        skipped_ids? += listedIDs.map(\.text)
        note(reason())
    }

    mutating func note(_ sentence: String) {
        guard let existingNotes = notes, existingNotes.count < ChangeReport.noteLimit, !existingNotes.contains(sentence)
        else { return }
        notes = existingNotes + [sentence]
    }

    /// Counts the messages that the queue changed, and records the other requested ones as skipped.
    mutating func count(_ changed: [MessageID], of requestedIDs: [MessageID]) {
        messages += changed.count
        guard changed.count < requestedIDs.count else { return }
        skip(
            Set(requestedIDs).subtracting(changed).sorted(),
            "Some messages were delivered or removed in the meantime, have expired, or are reserved for a move.")
    }

    /// The report reduced to `messages`, unless it has a cursor or notes.
    var brief: ChangeReport {
        guard next == nil, notes == [] else { return self }
        return ChangeReport(messages: messages, skipped: nil, skipped_ids: nil, notes: nil)
    }
}

extension ManagementContext {
    /// Logs a change of the queue that the request's path names.
    ///
    /// - Parameter failure: why the request ended early. More messages than `count` may then have been changed.
    func logChange(_ verb: String, count: Int, _ details: Logger.Metadata = [:], failure: (any Error)? = nil) {
        guard count > 0 || failure != nil else { return }
        var metadata = details
        metadata["queue"] = "\((try? part("name")) ?? "")"
        metadata["vhost"] = "\((try? part("vhost")) ?? "")"
        metadata["user"] = "\(principal.name)"
        metadata["messages"] = "\(count)"
        if let failure { metadata["interrupted"] = "\((failure as? HTTPError)?.body ?? String(describing: failure))" }
        logger.info("messages were \(verb)", metadata: metadata)
    }
}

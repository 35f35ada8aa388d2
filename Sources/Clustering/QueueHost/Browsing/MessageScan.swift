import LogStore
package import Messages
import Primitives
package import QuorumQueue

/// The kind of result that a scan collects. The case names are part of the protocol between nodes.
package enum ScanGoal: String, Codable, Sendable {
    /// The selected messages, with or without their envelopes.
    case bodies, descriptions
    /// The number of selected messages for each origin and reason.
    case origins
    /// The IDs of the ready messages that would be delivered next. The selection is ignored.
    case deliveryOrder
}

/// Collects one page of a queue's messages from one replica, chunk by chunk. The caller passes each `request` to
/// `QueueService.readScanChunk`, and the answer to `receive`, which may run on any thread. A scan can be abandoned.
package struct MessageScan: Sendable {
    package enum Failure: Error, Equatable {
        case notLeader
        case unreadable(MessageID)
    }

    private var selection: MessageSelection
    private let search: MessageSearch
    private let goal: ScanGoal
    private let limit: Int
    /// How many messages to request. It adapts to the last chunk's size, so that few are listed but not returned.
    private var chunkLimit = ScanChunk.entryLimit
    private var pageSoFar = BrowsedPage()
    private var hasBegun = false

    /// - Parameter limit: The maximum number of messages in the page; at least 1.
    package init(_ selection: MessageSelection, goal: ScanGoal, limit: Int) throws(MessageSearch.Invalid) {
        search = try MessageSearch(filter: selection.filter, text: selection.text)
        self.selection = selection
        self.goal = goal
        self.limit = max(1, limit)
    }

    /// The results so far; nil before the first chunk has arrived.
    package var page: BrowsedPage? { hasBegun ? pageSoFar : nil }

    /// The request for the next chunk; nil when the page is complete.
    package var request: ScanChunkRequest? {
        if hasBegun && (pageSoFar.next == nil || pageSoFar.isFull(limit: limit)) { return nil }
        var request = ScanChunkRequest(
            state: selection.state, subject: .range(after: selection.after), end: selection.end, limit: chunkLimit,
            isFirst: !hasBegun)
        if goal == .deliveryOrder {
            request.subject = .deliveryOrder
            request.limit = min(limit, ScanChunk.messageLimit)
        } else if let key = selection.job {
            request.subject = .job(key)
        } else if let ids = selection.ids {
            let rest = ids[ids.partitioningIndex { $0 > selection.after }...]
            request.subject = .ids(Array(rest.prefix(chunkLimit)), hasMore: rest.count > chunkLimit)
        } else if selection.isByPlace {
            request.subject = .places(after: selection.after)
        }
        if goal != .origins && !selection.examinesContents {
            request.limit = min(request.limit, limit - pageSoFar.messages.count)
        }
        return request
    }

    /// - Parameter pause: called after every few messages, so that the caller can let other threads run.
    /// - Throws: if the scan cannot continue now. `page` stays valid.
    package mutating func receive(_ answer: ScanChunkAnswer, pause: () -> Void = {}) throws(Failure) {
        switch answer {
        case .notLeader: throw .notLeader
        case .unreadable(let first):
            guard chunkLimit > 1 else { throw .unreadable(first) }
            // Retry one message at a time, so that the messages before the damaged entry are still returned.
            chunkLimit = 1
        case .chunk(let chunk):
            hasBegun = true
            pageSoFar.end = chunk.end
            pageSoFar.total = chunk.total
            if chunk.places != nil { pageSoFar.hasInheritedPlaces = true }
            guard goal != .deliveryOrder else {
                pageSoFar.order = chunk.ranges.flatMap { range in range.ordinals.map { range.id(at: $0) } }
                return
            }
            let scannedBefore = pageSoFar.scanned
            let next = examine(chunk, pause: pause)
            invariant(pageSoFar.messages.count <= limit, "a page stays within its limit")
            pageSoFar.next = next
            selection.after = next ?? chunk.end
            selection.end = chunk.end
            chunkLimit = min(
                2 * (pageSoFar.scanned > scannedBefore ? pageSoFar.scanned - scannedBefore : chunkLimit),
                ScanChunk.messageLimit)
        }
    }

    /// Returns the ID after which the scan continues; nil at the end.
    private mutating func examine(_ chunk: ScanChunk, pause: () -> Void) -> MessageID? {
        var last: MessageID?
        var parsedEntry = (index: LogIndex.zero, table: MessageTable(headers: Bytes(), bodiesLength: 0))
        func storedMessage(_ id: MessageID) -> (body: Bytes, time: WallTime, checksum: UInt32)? {
            if let run = chunk.replacements[id] { return (run.bytes, run.timestamp, CRC32C.checksum(run.bytes)) }
            guard let entry = chunk.entries[id.index] else { return nil }
            if parsedEntry.index != id.index { parsedEntry = (id.index, MessageTable(entry)) }
            return parsedEntry.table[Int(id.ordinal)].map {
                (entry.bodies[$0.range], entry.header.timestamp, $0.checksum)
            }
        }
        for range in chunk.ranges {
            for ordinal in range.ordinals {
                if pageSoFar.isFull(limit: limit) { return last }
                let id = range.id(at: ordinal)
                last = range.place ?? id
                pageSoFar.scanned += 1
                if pageSoFar.scanned.isMultiple(of: 256) { pause() }
                guard let (body, time, checksum) = storedMessage(id) else { continue }
                var message = BrowsedMessage(
                    id: id, publishedAt: time, checksum: checksum, deliveryRecord: range.deliveryRecord,
                    due: range.due?.subtracting(lead: chunk.clockLead), consumer: range.consumer,
                    isReserved: range.isReserved, place: chunk.places?[id])
                if let due = range.due, due > chunk.time { message.delay = due.milliseconds - chunk.time.milliseconds }
                let envelope = Self.annotated(body, with: chunk.annotations[id])
                if envelope.withUnsafeBytes({ selects(&message, $0, now: chunk.time) }) { collect(message, envelope) }
            }
        }
        return chunk.next
    }

    /// Decides whether a message is selected, and if so sets its origin and reason.
    private func selects(_ message: inout BrowsedMessage, _ envelope: UnsafeRawBufferPointer, now: WallTime) -> Bool {
        guard let view = try? MessageView(envelope) else { return !selection.examinesContents }
        let failures = message.deliveryRecord.deliveryCount
        guard search.matches(view, publishedAt: message.publishedAt, deliveryCount: failures, now: now) else {
            return false
        }
        let origin = selection.usesFirstDeath ? view.firstDeath : view.origin
        message.origin = origin.queue
        message.reason = message.deliveryRecord.death?.name ?? origin.reason
        func matchesName(_ wanted: String?, _ actual: String?) -> Bool {
            wanted?.utf8.elementsEqual((actual ?? "").utf8) ?? true
        }
        return matchesName(selection.origin, message.origin) && matchesName(selection.reason, message.reason)
    }

    private mutating func collect(_ message: BrowsedMessage, _ envelope: Bytes) {
        guard goal != .origins else {
            let group = OriginGroup(queue: Bytes(message.origin ?? ""), reason: Bytes(message.reason ?? ""))
            return pageSoFar.origins[group, default: 0] += 1
        }
        var message = message
        if goal == .bodies {
            // Copy a small slice, which would otherwise keep its whole log entry in memory.
            message.envelope = envelope.count < envelope.heldByteCount / 2 ? envelope.compacted() : envelope
        }
        pageSoFar.append(message)
    }

    static func annotated(_ envelope: Bytes, with annotations: [Annotation]?) -> Bytes {
        guard let annotations else { return envelope }
        return envelope.withUnsafeBytes { bytes in
            guard let view = try? MessageView(bytes) else { return envelope }
            var writer = ByteWriter(capacity: bytes.count + 256)
            view.append(annotatedWith: annotations.map { ($0.key, $0.value) }, to: &writer)
            return writer.take()
        }
    }
}

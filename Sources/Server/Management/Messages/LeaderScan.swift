import Foundation
import ManagementFormat
import NIOCore
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication

/// One short scan at the node that leads a queue.
struct LeaderScan: Sendable {
    /// A scan releases its `ScanLane` after this time, so that a long search does not delay other scans.
    private static let timeSlice = Interval.milliseconds(250)
    private static let readTimeout = TimeAmount.seconds(3)
    private static let peerTimeout = Interval.seconds(4)

    var queue: GroupID
    var selection: MessageSelection
    var goal: ScanGoal
    var limit: Int

    /// Scans this node's replica.
    ///
    /// - Throws: `MessageScan.Failure` or `NodeView.Timeout` if there was no progress; 503 if the node is busy.
    func run(_ view: NodeView) async throws -> BrowsedPage {
        try await view.lanes.messageScans.run {
            var scan = try MessageScan(selection, goal: goal, limit: limit)
            let deadline = Instant.now + Self.timeSlice
            do {
                while scan.page == nil || Instant.now < deadline, let request = scan.request {
                    let answer: ScanChunkAnswer = try await view.ask(within: Self.readTimeout) { broker, done in
                        broker.readScanChunk(request, of: queue) { done(.success($0)) }
                    }
                    // Yield the CPU, or with few processors a confirm would wait for the scan's time slice to end.
                    try scan.receive(answer) { sched_yield() }
                }
            } catch {
                // Return the partial page. If the error persists, the next scan reports it.
                if scan.page == nil { throw error }
            }
            guard let page = scan.page else { throw MessageScan.Failure.notLeader }
            return page
        }
    }

    /// Scans another node's replica, and fetches the rest of a message that is too large for one answer.
    func run(at node: NodeID, _ view: NodeView) async throws -> BrowsedPage {
        let (first, cut) = try await ask(node, offset: 0, view)
        guard let cut, let last = first.messages.last else { return first }
        var bodyScan = LeaderScan(queue: queue, selection: .init(state: selection.state), goal: .bodies, limit: 1)
        bodyScan.selection.ids = [last.id]
        var envelope = ByteWriter()
        envelope.write(last.envelope)
        while envelope.count < cut.length {
            let (page, nextCut) = try await bodyScan.ask(node, offset: envelope.count, view)
            // If the message was removed or has new annotations, the caller repeats the scan.
            guard nextCut == cut, let part = page.messages.first?.envelope, !part.isEmpty else {
                throw NodeView.Timeout()
            }
            envelope.write(part)
        }
        var page = first
        page.messages[first.messages.count - 1].envelope = envelope.take()
        return page
    }

    private func ask(_ node: NodeID, offset: Int, _ view: NodeView) async throws -> (
        BrowsedPage, BrowseRequest.Truncation?
    ) {
        let request = BrowseRequest(
            queue: queue.rawValue, selection: selection.parameters, goal: goal, limit: limit, offset: offset,
            job: selection.job.map { [$0.high, $0.low] })
        let answer = try await view.ask(node, request, within: Self.peerTimeout)
        if let id = answer?.unreadable { throw MessageScan.Failure.unreadable(MessageID(rawValue: id)) }
        guard let data = answer?.page else { throw MessageScan.Failure.notLeader }
        return (try data.withUnsafeBytes { try BrowsedPage(decoding: $0) }, answer?.cut)
    }
}

/// Asks another node for a `LeaderScan`. Other releases depend on the field names.
struct BrowseRequest: NodeRequest {
    static let name = "browse"
    /// The maximum bytes of one envelope per answer. It exceeds a page's size, so only the last message is truncated.
    private static let partSize = 8 << 20

    /// The length and checksum of a whole envelope that an answer has truncated.
    struct Truncation: Codable, Equatable, Sendable {
        var length: Int
        var checksum: UInt32
    }

    /// Empty if the node does not lead the queue or is busy.
    struct Answer: Codable, Sendable {
        var page: Data?
        var cut: Truncation?
        /// The ID of the message that stops the scan.
        var unreadable: UInt64?
    }

    var queue: UInt64
    var selection: [String: String]
    var goal: ScanGoal
    var limit: Int
    /// Where the wanted part of a large envelope begins.
    var offset: Int
    /// The halves of `MessageSelection.job`.
    var job: [UInt64]?

    func answer(_ view: NodeView) async throws -> Answer {
        var page: BrowsedPage
        do {
            var parsed = try MessageSelection(JSON.object(selection.mapValues { .string($0) }))
            if let job, job.count == 2 { parsed.job = JobKey(high: job[0], low: job[1]) }
            page = try await LeaderScan(queue: GroupID(queue), selection: parsed, goal: goal, limit: limit).run(view)
        } catch MessageScan.Failure.unreadable(let id) {
            return Answer(unreadable: id.rawValue)
        } catch {
            return Answer()
        }
        var cut: Truncation?
        if let last = page.messages.indices.last, page.messages[last].envelope.count > Self.partSize {
            let fullEnvelope = page.messages[last].envelope
            let start = min(max(0, offset), fullEnvelope.count)
            cut = Truncation(length: fullEnvelope.count, checksum: CRC32C.checksum(fullEnvelope))
            page.messages[last].envelope = fullEnvelope[start..<min(start + Self.partSize, fullEnvelope.count)]
        }
        return Answer(page: page.encoded().withUnsafeBytes { Data($0) }, cut: cut)
    }
}

import LogStore
package import Primitives
import QuorumQueue
import Replication
import Topology

/// A chunk of a message scan that is waiting for log entries to be read from disk.
struct PieceRead {
    var group: GroupID
    var ticket: UInt64
    var first: MessageID
    var piece: QueuePiece
}

extension QueueService {
    /// Reads the next chunk of a message scan from a queue that this node leads. The read changes no state, and does
    /// not pin log entries.
    ///
    /// - Parameter ticket: identifies the answer in `QueueOutput.pieces`.
    package func readPiece(_ request: PieceRequest, of group: GroupID, ticket: UInt64, now: Instant) {
        host.now = now
        queues[group]?.replica.wake()
        guard let queue = queues[group], queue.replica.isServing else {
            host.expediteElection(of: group)
            return output.pieces.append((ticket, .notLeader))
        }
        if request.isFirst {
            queue.beginRead(.piece(request, ticket: ticket))
        } else {
            queue.readPiece(request, ticket: ticket)
        }
    }

    /// Whether a node supports message browsing. True unless the node is known to run an older release.
    package func canBrowse(at node: NodeID) -> Bool {
        host.featureLevel(of: node).map { $0 >= ClusterFeature.singleMessages.level } ?? true
    }

    func refusePieceReads(of group: GroupID) {
        for (id, read) in pieceReads.sorted(by: { $0.key < $1.key }) where read.group == group {
            pieceReads[id] = nil
            output.pieces.append((read.ticket, .notLeader))
        }
    }
}

extension HostedQueue {
    /// - Parameter heirs: The bodies of the listed messages that replaced jobs; nil until they have been read.
    func readPiece(_ request: PieceRequest, ticket: UInt64, heirs: ScatteredBodies? = nil) {
        invariant(request.limit >= 1, "a scan asks for at least one message, or it would not advance")
        var piece = QueuePiece(
            end: request.end ?? MessageID(index: replica.applied, ordinal: 0).endOfEntry,
            total: machine.count(of: request.state), time: replica.time)
        var locations: [EntryLocation] = []
        switch request.subject {
        case .deliveryOrder:
            piece.ranges = machine.nextMessages(limit: request.limit)
            return service.output.pieces.append((ticket, .piece(piece)))
        case .places(let after) where machine.backlog.hasHeirs:
            let listing = PlaceListing(request.state, of: machine, after: after, end: piece.end, limit: request.limit)
            guard let heirs else { return readReplacements(in: listing, for: request, ticket: ticket) }
            piece.heirs = heirs
            piece.next = listing.next
            locations = fill(&piece, from: listing.ranges, limit: request.limit)
        case .range(let after), .places(let after):
            // List one extra message, to find out whether this chunk is the last.
            let listed = machine.messages(request.state, after: after, limit: request.limit + 1)
            locations = fill(&piece, from: listed, limit: request.limit)
        case .job(let key):
            let listed = machine.waitingJob(key).map { machine.messages(request.state, among: [$0]) }
            locations = fill(&piece, from: listed ?? [], limit: request.limit)
        case .ids(let ids, let hasMore):
            if hasMore { piece.next = ids.last }
            locations = fill(&piece, from: machine.messages(request.state, among: ids), limit: request.limit)
        }
        if machine.backlog.hasNotes { addAnnotationsAndPlaces(to: &piece) }
        guard let range = piece.ranges.first else { return service.output.pieces.append((ticket, .piece(piece))) }
        let read = PieceRead(group: replica.group, ticket: ticket, first: range.firstID, piece: piece)
        guard !locations.isEmpty else { return finish(read, .success([])) }
        let id = replica.read(locations)
        service.pieceReads[id] = read
    }

    private func readReplacements(in listing: PlaceListing, for request: PieceRequest, ticket: UInt64) {
        let ids = listing.ranges.filter { $0.place != nil }.map(\.firstID)
        replica.readBodies(of: ids, byteLimit: QueuePiece.sizeLimit) { [unowned service, group = replica.group] in
            guard let queue = service.queues[group], queue.replica.isServing else {
                return service.output.pieces.append((ticket, .notLeader))
            }
            queue.readPiece(request, ticket: ticket, heirs: $0)
        }
    }

    func finish(_ read: PieceRead, _ result: Result<[Entry], EntryReadFailure>) {
        var piece = read.piece
        switch result {
        case .success(let entries): for entry in entries { piece.entries[entry.index] = entry }
        // Damaged entries are fetched from other members. Relocated entries are found by the next request.
        case .failure(.damaged(let location)): replica.reportDamage(at: location)
        case .failure: break
        }
        let isComplete = piece.ranges.allSatisfy { piece.entries[$0.index] != nil || piece.heirs[$0.firstID] != nil }
        service.output.pieces.append((read.ticket, isComplete ? .piece(piece) : .unreadable(read.first)))
    }

    /// Adds as many of the listed messages as fit, and returns the locations of their entries that are not in memory.
    private func fill(_ piece: inout QueuePiece, from listed: [ListedRange], limit: Int) -> [EntryLocation] {
        var locations: [EntryLocation] = []
        var (room, size) = (limit, 0)
        var last: MessageID?
        var lastEntry: LogIndex?
        for var range in listed where !range.ordinals.isEmpty {
            guard range.id(at: range.ordinals.lowerBound) <= piece.end else { break }
            if range.index == piece.end.index {
                range.ordinals = range.ordinals.clamped(to: 0..<Int(piece.end.ordinal) + 1)
            }
            let isNewEntry = range.index != lastEntry && piece.heirs[range.firstID] == nil
            if isNewEntry { lastEntry = range.index }
            let isFull = size >= QueuePiece.sizeLimit || piece.entries.count + locations.count >= QueuePiece.entryLimit
            if room == 0 || isNewEntry && isFull {
                piece.next = last
                break
            }
            if isNewEntry, let entry = replica.cachedEntry(at: range.index) {
                piece.entries[range.index] = entry
                size += entry.bytes.count
            } else if isNewEntry, let location = replica.location(of: range.index) {
                locations.append(location)
                size += Int(location.length)
            }
            let isCut = range.ordinals.count > room
            range.ordinals = range.ordinals.prefix(room)
            room -= range.ordinals.count
            last = range.place ?? range.id(at: range.ordinals.upperBound - 1)
            piece.ranges.append(range)
            if isCut { piece.next = last }
        }
        return locations
    }

    /// Copies the chunk's annotations and inherited places. Sharing the machine's tables would make it copy them in
    /// full on its next change.
    private func addAnnotationsAndPlaces(to piece: inout QueuePiece) {
        if machine.backlog.hasHeirs { piece.places = [:] }
        for range in piece.ranges {
            for ordinal in range.ordinals {
                let position = Position(index: range.index, ordinal: ordinal)
                if let found = machine.backlog.annotations[position] { piece.annotations[position.messageID] = found }
                piece.places?[position.messageID] = machine.backlog.place(of: position.messageID)
            }
        }
    }
}

import LogStore
package import Primitives
import QuorumQueue
import Replication
import Topology

struct ScanChunkRead {
    var group: GroupID
    var ticket: UInt64
    var first: MessageID
    var chunk: ScanChunk
}

extension QueueService {
    /// Reads the next chunk of a message scan from a queue that this node leads. The read changes no state, and does
    /// not pin log entries.
    ///
    /// - Parameter ticket: identifies the answer in `QueueOutput.scanChunks`.
    package func readScanChunk(_ request: ScanChunkRequest, of group: GroupID, ticket: UInt64, now: Instant) {
        host.advance(to: now)
        queues[group]?.replica.wake()
        guard let queue = queues[group], queue.replica.isServing else {
            host.expediteElection(of: group)
            return output.scanChunks.append((ticket, .notLeader))
        }
        if request.isFirst {
            queue.beginRead(.chunk(request, ticket: ticket))
        } else {
            queue.readScanChunk(request, ticket: ticket)
        }
    }

    func refuseScanChunkReads(of group: GroupID) {
        for (id, read) in scanChunkReads.sorted(by: { $0.key < $1.key }) where read.group == group {
            scanChunkReads[id] = nil
            output.scanChunks.append((read.ticket, .notLeader))
        }
    }
}

extension HostedQueue {
    /// - Parameter replacements: The bodies of the listed messages that replaced jobs; nil until they have been read.
    func readScanChunk(_ request: ScanChunkRequest, ticket: UInt64, replacements: ScatteredBodies? = nil) {
        invariant(request.limit >= 1, "a scan asks for at least one message, or it would not advance")
        var chunk = ScanChunk(
            end: request.end ?? MessageID(index: replica.applied, ordinal: 0).endOfEntry,
            total: machine.count(of: request.state), time: replica.time, clockLead: clockLead)
        var locations: [EntryLocation] = []
        switch request.subject {
        case .deliveryOrder:
            chunk.ranges = machine.nextMessages(limit: request.limit)
            return service.output.scanChunks.append((ticket, .chunk(chunk)))
        case .places(let after) where machine.backlog.hasInheritedPlaces:
            let listing = PlaceListing(request.state, of: machine, after: after, end: chunk.end, limit: request.limit)
            guard let replacements else { return readReplacements(in: listing, for: request, ticket: ticket) }
            chunk.replacements = replacements
            chunk.next = listing.next
            locations = fill(&chunk, from: listing.ranges, limit: request.limit)
        case .range(let after), .places(let after):
            // List one extra message, to find out whether this chunk is the last.
            let listedRanges = machine.messages(request.state, after: after, limit: request.limit + 1)
            locations = fill(&chunk, from: listedRanges, limit: request.limit)
        case .job(let key):
            let listedRanges = machine.waitingJob(key).map { machine.messages(request.state, among: [$0]) }
            locations = fill(&chunk, from: listedRanges ?? [], limit: request.limit)
        case .ids(let ids, let hasMore):
            if hasMore { chunk.next = ids.last }
            locations = fill(&chunk, from: machine.messages(request.state, among: ids), limit: request.limit)
        }
        if machine.backlog.hasAnnotationsOrPlaces { addAnnotationsAndPlaces(to: &chunk) }
        guard let range = chunk.ranges.first else { return service.output.scanChunks.append((ticket, .chunk(chunk))) }
        let read = ScanChunkRead(group: replica.group, ticket: ticket, first: range.firstID, chunk: chunk)
        guard !locations.isEmpty else { return finish(read, .success([])) }
        let id = replica.read(locations)
        service.scanChunkReads[id] = read
    }

    private func readReplacements(in listing: PlaceListing, for request: ScanChunkRequest, ticket: UInt64) {
        let ids = listing.ranges.filter { $0.place != nil }.map(\.firstID)
        replica.readBodies(of: ids, byteLimit: ScanChunk.sizeLimit) { [unowned service, group = replica.group] in
            guard let queue = service.queues[group], queue.replica.isServing else {
                return service.output.scanChunks.append((ticket, .notLeader))
            }
            queue.readScanChunk(request, ticket: ticket, replacements: $0)
        }
    }

    func finish(_ read: ScanChunkRead, _ result: Result<[Entry], EntryReadFailure>) {
        var chunk = read.chunk
        switch result {
        case .success(let entries): for entry in entries { chunk.entries[entry.index] = entry }
        // Damaged entries are fetched from other members. Relocated entries are found by the next request.
        case .failure(.damaged(let location)): replica.reportDamage(at: location)
        case .failure: break
        }
        let isComplete = chunk.ranges.allSatisfy {
            chunk.entries[$0.index] != nil || chunk.replacements[$0.firstID] != nil
        }
        service.output.scanChunks.append((read.ticket, isComplete ? .chunk(chunk) : .unreadable(read.first)))
    }

    /// Adds as many of the listed messages as fit, and returns the locations of their entries that are not in memory.
    private func fill(_ chunk: inout ScanChunk, from listedRanges: [ListedRange], limit: Int) -> [EntryLocation] {
        var locations: [EntryLocation] = []
        var (remainingCount, size) = (limit, 0)
        var last: MessageID?
        var lastEntry: LogIndex?
        for var range in listedRanges where !range.ordinals.isEmpty {
            guard range.id(at: range.ordinals.lowerBound) <= chunk.end else { break }
            if range.index == chunk.end.index {
                range.ordinals = range.ordinals.clamped(to: 0..<Int(chunk.end.ordinal) + 1)
            }
            let isNewEntry = range.index != lastEntry && chunk.replacements[range.firstID] == nil
            if isNewEntry { lastEntry = range.index }
            let isFull = size >= ScanChunk.sizeLimit || chunk.entries.count + locations.count >= ScanChunk.entryLimit
            if remainingCount == 0 || isNewEntry && isFull {
                chunk.next = last
                break
            }
            if isNewEntry, let entry = replica.cachedEntry(at: range.index) {
                chunk.entries[range.index] = entry
                size += entry.bytes.count
            } else if isNewEntry, let location = replica.location(of: range.index) {
                locations.append(location)
                size += Int(location.length)
            }
            let isTruncated = range.ordinals.count > remainingCount
            range.ordinals = range.ordinals.prefix(remainingCount)
            remainingCount -= range.ordinals.count
            last = range.place ?? range.id(at: range.ordinals.upperBound - 1)
            chunk.ranges.append(range)
            if isTruncated { chunk.next = last }
        }
        return locations
    }

    /// Copies the chunk's annotations and inherited places. Sharing the machine's tables would make it copy them in
    /// full on its next change.
    private func addAnnotationsAndPlaces(to chunk: inout ScanChunk) {
        if machine.backlog.hasInheritedPlaces { chunk.places = [:] }
        for range in chunk.ranges {
            for ordinal in range.ordinals {
                let position = Position(index: range.index, ordinal: ordinal)
                if let found = machine.backlog.annotations[position] { chunk.annotations[position.messageID] = found }
                chunk.places?[position.messageID] = machine.backlog.place(of: position.messageID)
            }
        }
    }
}

import Primitives
import QueueClient
import QuorumQueue
import Replication
import StreamLog

/// Answers the requests of gateways and other replicas from one replica of a stream.
final class StreamResponder {
    /// The bytes sent in one answer to a replica that is repairing a gap.
    private static let fetchSize = 4 << 20

    /// The limits on file reads in progress and on waiting requests. They are needed because gateways do not cancel the
    /// requests of consumers that have left. A gateway repeats a refused request after a pause.
    private static let readingLimit = 64
    private static let waitingLimit = 65_536

    /// After this long without a file read's result, a consumer tries another replica. It still accepts a late answer.
    private static let fileTimeout = Interval.seconds(2)

    private typealias WaitingRequest = (query: StreamReplicaRequest, expiry: Instant)

    private unowned let stream: StreamReplica
    /// The reads and the watches that cannot be answered yet, oldest first. They are kept apart, so that an append
    /// costs nothing for the inactive members of consumer groups.
    private var reads: [WaitingRequest] = []
    private var watches: [WaitingRequest] = []
    /// The end offset and consumer group version against which the waiting requests were last checked.
    private var seenEnd: UInt64 = 0
    private var seenGroupsVersion: UInt64 = 0
    private var lastRead: Instant?
    /// The reads of the files that are under way, oldest first.
    private var fileReads = Ring<WaitingRequest>()
    /// How many of `fileReads` have timed out. Their senders have been told to ask another replica.
    private var timedOutReadCount = 0

    init(_ stream: StreamReplica) { self.stream = stream }

    private var host: MachineHost { stream.host }
    private var now: Instant { host.now }

    /// Whether consumers have read in the last seconds.
    var hasReaders: Bool { lastRead.map { now - $0 < .seconds(2) } ?? false }

    private func reply(_ reply: StreamReply, to query: StreamReplicaRequest) {
        stream.service.reply(reply, to: query, group: stream.group)
    }

    private func refuse(_ query: StreamReplicaRequest) { stream.service.refuse(query, group: stream.group) }

    /// Answers a request, now or later. If it needs the leader, a quorum has already confirmed the leadership.
    func answer(_ query: StreamReplicaRequest) {
        guard !tryToAnswer(query) else { return }
        guard !stream.repair.isInstalling, !stream.lag.isBehind,
            reads.count + watches.count < StreamResponder.waitingLimit
        else { return refuse(query) }
        let expiry = now + StreamRequest.pollTime
        if case .watch = query.request {
            watches.append((query, expiry))
        } else {
            reads.append((query, expiry))
            stream.lag.start()
        }
        stream.wake(at: expiry)
    }

    /// Answers a request if possible. Returns false if it must wait for the stream to change.
    private func tryToAnswer(_ query: StreamReplicaRequest) -> Bool {
        switch query.request {
        case .read(_, 0): reply(.chunks([], stream.status), to: query)
        case .read(let offset, let limit):
            lastRead = now
            return read(from: firstReadable(from: offset), byteLimit: limit, for: query)
        case .fetch(let offset): fetch(from: offset, for: query)
        case .watch(let group, let version):
            guard let status = stream.state({ $0.groups.status(of: group) }) ?? nil, status.version > version else {
                return false
            }
            reply(.group(status), to: query)
        case .resolve(let position): resolve(position, for: query)
        case .storedOffset(let name):
            reply(.number(stream.state { $0.storedOffsets[Bytes(name)] } ?? nil), to: query)
        case .sequence where stream.state({ $0.copying?.takesSequences == true }) == true:
            // Stop the copy from raising sequences first, or it could change one that a publisher has already read. The
            // gateway repeats the refused request.
            stream.queue?.propose { $0.stream(.copy(.freezeSequences), isLeaderOnly: true) }
            refuse(query)
        case .sequence(let name): reply(.number(stream.state { $0.sequences[Bytes(name)] } ?? nil), to: query)
        case .checkpoint(let withNames):
            let checkpoint = stream.state { StreamCheckpoint($0, withNames: withNames) }
            if let checkpoint { reply(.checkpoint(checkpoint), to: query) } else { refuse(query) }
        case .tracking:
            let (offsets, sequences) = stream.state { ($0.storedOffsets.all, $0.sequences.all) } ?? ([], [])
            reply(.tracking(offsets: offsets, sequences: sequences), to: query)
        }
        return true
    }

    // MARK: Reading

    private func firstReadable(from requestedOffset: UInt64) -> UInt64 {
        let offset = max(requestedOffset, stream.firstOffset)
        return stream.givenUp.range(from: offset).flatMap { $0.contains(offset) ? $0.upperBound : nil } ?? offset
    }

    private func read(from requestedOffset: UInt64, byteLimit: Int, for query: StreamReplicaRequest) -> Bool {
        let offset = max(requestedOffset, stream.firstOffset)
        guard offset < stream.writer.availableEnd else { return false }
        if let chunks = stream.writer.chunks(from: offset, byteLimit: byteLimit) {
            send(chunks, from: offset, to: query)
            return true
        }
        // Read only up to `writtenEnd`: after a restart, the files may hold records that are not applied yet.
        readFiles(offset..<stream.writer.writtenEnd, byteLimit: byteLimit, for: query)
        return true
    }

    private func fetch(from offset: UInt64, for query: StreamReplicaRequest) {
        let first = stream.firstOffset
        let status = stream.status
        guard offset >= first else {
            let extent = StreamStatus(
                firstOffset: first, nextOffset: max(first, status.nextOffset),
                lastChunkOffset: max(first, status.lastChunkOffset))
            return reply(.chunks([], extent), to: query)
        }
        guard !read(from: offset, byteLimit: StreamResponder.fetchSize, for: query) else { return }
        // Do not report applied records as missing while they wait for a full or slow disk, even on a leaving replica.
        guard offset >= stream.writer.nextOffset else { return refuse(query) }
        // Do not report records as missing while unapplied entries may still add them. That cannot happen if a snapshot
        // replaces the log or this replica is leaving the group.
        let isLogApplied = host.progress(of: stream.group).map { $0.applied >= $0.lastIndex } ?? false
        let hasOnlyFiles = stream.isLeaving || isLogApplied && stream.queue == nil
        let end = hasOnlyFiles ? StreamChunk.offsetLimit : stream.repair.fetchedEnd
        if offset < end {
            readFiles(offset..<end, byteLimit: StreamResponder.fetchSize, for: query)
        } else if isLogApplied {
            reply(.missing(until: StreamChunk.offsetLimit), to: query)
        } else {
            refuse(query)
        }
    }

    /// The end of the records that the log may hold. It is unbounded on a leaving member with unapplied entries, which
    /// may never learn that they are committed. Refusing those offsets only delays its removal, which is safe.
    private var loggedEnd: UInt64 {
        let hasBacklog = host.progress(of: stream.group).map { $0.applied < $0.lastIndex } ?? false
        guard hasBacklog, stream.isLeaving, stream.queue != nil else { return stream.writer.nextOffset }
        return StreamChunk.offsetLimit
    }

    private func readFiles(_ offsets: Range<UInt64>, byteLimit: Int, for query: StreamReplicaRequest) {
        // Refuse a gateway's retry of a read that is still in progress, which would slow the disk down further.
        let isUnderWay = (0..<fileReads.count).contains {
            fileReads[$0].query.id == query.id && fileReads[$0].query.gateway == query.gateway
        }
        guard fileReads.count < StreamResponder.readingLimit, !isUnderWay else { return refuse(query) }
        fileReads.append((query, now + StreamResponder.fileTimeout))
        stream.wake(at: now + StreamResponder.fileTimeout)
        let offset = offsets.lowerBound
        stream.submit(.read(from: offset, byteLimit: byteLimit)) { [unowned self] result in
            fileReads.popFirst()
            timedOutReadCount = max(0, timedOutReadCount - 1)
            guard offset >= stream.firstOffset else { return answer(query) }
            var chunks = Array(result.chunks.prefix { $0.endOffset <= offsets.upperBound })
            // Copy the chunks for a reader with a small memory quota, so that they do not pin whole blocks.
            if byteLimit < StreamRequest.readLimit { chunks = chunks.map(\.withOwnMemory) }
            guard chunks.isEmpty else { return send(chunks, from: offset, to: query) }
            guard result.failure == nil, let gap = result.inventory?.firstGap(in: offsets), gap.lowerBound == offset
            else { return refuse(query) }
            if stream.service.planted(.readPastGap), read(from: gap.upperBound, byteLimit: byteLimit, for: query) {
                return
            }
            // Do not report records as missing if the log still has them. For a consumer, that counts only the records
            // that can be repaired without a restart.
            var start = stream.writer.syncedEnd
            if case .read = query.request { start = stream.writer.logged.start ?? stream.writer.availableEnd }
            let loggedOffsets = start..<max(start, loggedEnd)
            guard !loggedOffsets.contains(offset) else { return refuse(query) }
            let end = gap.overlaps(loggedOffsets) ? loggedOffsets.lowerBound : gap.upperBound
            reply(.missing(until: end), to: query)
        }
    }

    private func send(_ chunks: [StreamChunk], from offset: UInt64, to query: StreamReplicaRequest) {
        // Do not send records that an operator has given up as lost, even if the disk can read them again.
        let end = stream.givenUp.range(from: offset)?.lowerBound ?? .max
        var chunks = chunks
        while chunks.count > 1, chunks[chunks.count - 1].firstOffset >= end { chunks.removeLast() }
        chunks[0] = chunks[0].dropping(before: offset)
        reply(.chunks(chunks, stream.status), to: query)
    }

    private func resolve(_ position: StreamPosition, for query: StreamReplicaRequest) {
        let status = stream.status
        func replyWithOffset(_ offset: UInt64) {
            // If all remaining records were given up, answer with the end offset, so that the reader does not wait.
            let isAtEnd = firstReadable(from: offset) == status.nextOffset
            reply(.position(isAtEnd ? status.nextOffset : max(offset, status.firstOffset), status), to: query)
        }
        switch position {
        case .first: replyWithOffset(status.firstOffset)
        case .last: replyWithOffset(status.lastChunkOffset)
        case .next: replyWithOffset(status.nextOffset)
        case .offset(let offset): replyWithOffset(offset)
        case .offsetOrNext(let offset): replyWithOffset(min(offset, status.nextOffset))
        case .time(let time):
            // Chunks may move from memory to the files during the search, so memory is searched first.
            let inMemory = stream.writer.firstUnwritten(from: time)?.offset ?? status.nextOffset
            let end = stream.writer.writtenEnd
            stream.submit(.findTime(time)) { [unowned self] result in
                guard result.failure == nil, let files = result.inventory else { return refuse(query) }
                // Records that are missing at the end of the files may qualify too.
                let filesEnd = max(files.ranges.last?.upperBound ?? 0, stream.firstOffset)
                let offset = min(result.offset ?? (filesEnd < end ? filesEnd : .max), inMemory)
                reply(.position(max(offset, status.firstOffset), status), to: query)
            }
        }
    }

    // MARK: Waiting

    /// Answers the waiting requests that new records or a changed consumer group satisfy.
    func stateChanged() {
        if !reads.isEmpty, stream.writer.availableEnd != seenEnd {
            seenEnd = stream.writer.availableEnd
            retry(\.reads)
        }
        if !watches.isEmpty, let version = stream.state({ $0.groups.version }), version != seenGroupsVersion {
            seenGroupsVersion = version
            retry(\.watches)
        }
    }

    private func retry(_ list: ReferenceWritableKeyPath<StreamResponder, [WaitingRequest]>) {
        var requests = self[keyPath: list]
        self[keyPath: list] = []
        requests.removeAll { tryToAnswer($0.query) }
        self[keyPath: list] = requests
    }

    func expireWaiting() {
        if stream.lag.isCutOff(hasReaders: !reads.isEmpty) { refuseAll(\.reads) }
        expire(\.reads, with: .chunks([], stream.status))
        expire(\.watches, with: .group(nil))
        invariant(timedOutReadCount <= fileReads.count, "only reads in progress count as late")
        while timedOutReadCount < fileReads.count {
            let (query, expiry) = fileReads[timedOutReadCount]
            guard expiry <= now else { return stream.wake(at: expiry) }
            // Refuse only consumers' reads. A repairing replica adapts its own timeout, and would drop the late answer.
            if case .read = query.request { refuse(query) }
            timedOutReadCount += 1
        }
    }

    private func expire(_ list: ReferenceWritableKeyPath<StreamResponder, [WaitingRequest]>, with answer: StreamReply) {
        let count = self[keyPath: list].partitioningIndex { $0.expiry > now }
        // Without a leader this replica may be cut off, and the gateway should try another.
        let isCutOff = stream.queue?.replica.leader == nil
        for (query, _) in self[keyPath: list][..<count] {
            if isCutOff { refuse(query) } else { reply(answer, to: query) }
        }
        self[keyPath: list].removeFirst(count)
        if let next = self[keyPath: list].first { stream.wake(at: next.expiry) }
    }

    /// Refuses all waiting requests, so that their senders try other replicas.
    func refuseWaiting() {
        refuseAll(\.reads)
        refuseAll(\.watches)
    }

    private func refuseAll(_ list: ReferenceWritableKeyPath<StreamResponder, [WaitingRequest]>) {
        for (query, _) in self[keyPath: list] { refuse(query) }
        self[keyPath: list] = []
    }
}

import Primitives
import QueueClient
import QuorumQueue
import Replication
import StreamLog

/// Answers the requests of gateways and other replicas from one replica of a stream.
final class StreamResponder {
    /// A replica that lacks a range is sent this much at a time.
    private static let fetchSize = 4 << 20

    /// Gateways do not withdraw the requests of consumers that have left, so both kinds of backlog are bounded. A
    /// refused request is repeated after a pause.
    private static let readingLimit = 64
    private static let waitingLimit = 65_536

    /// A consumer tries another replica if the files take this long. It still accepts the late answer.
    private static let fileTimeout = Interval.seconds(2)

    private typealias Waiting = (query: StreamReplicaRequest, expiry: Instant)

    private unowned let stream: StreamReplica
    /// The reads and the watches that cannot be answered yet, oldest first. They are kept apart, so that an append
    /// costs nothing for the inactive members of consumer groups.
    private var reads: [Waiting] = []
    private var watches: [Waiting] = []
    /// What the waiting requests were last compared with.
    private var seenEnd: UInt64 = 0
    private var seenGroupsVersion: UInt64 = 0
    private var lastRead: Instant?
    /// The reads of the files that are under way, oldest first.
    private var fileReads = Ring<Waiting>()
    /// How many of those have taken too long. Their senders have been told to ask another replica.
    private var lateCount = 0

    init(_ stream: StreamReplica) { self.stream = stream }

    private var host: MachineHost { stream.host }
    private var now: Instant { host.now }

    /// Whether consumers have read in the last seconds.
    var hasReaders: Bool { lastRead.map { now - $0 < .seconds(2) } ?? false }

    private func reply(_ reply: StreamReply, to query: StreamReplicaRequest) {
        stream.service.reply(reply, to: query, group: stream.group)
    }

    private func refuse(_ query: StreamReplicaRequest) { stream.service.refuse(query, group: stream.group) }

    /// Answers a request, now or later. For those that need the leader, a quorum has confirmed this one.
    func answer(_ query: StreamReplicaRequest) {
        guard !answersNow(query) else { return }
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

    /// Returns false if the request has to wait for the stream.
    private func answersNow(_ query: StreamReplicaRequest) -> Bool {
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
            // A copy must not raise a sequence that a publisher has read. The gateway asks again.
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

    private func firstReadable(from wanted: UInt64) -> UInt64 {
        let offset = max(wanted, stream.firstOffset)
        return stream.givenUp.range(from: offset).flatMap { $0.contains(offset) ? $0.upperBound : nil } ?? offset
    }

    private func read(from wanted: UInt64, byteLimit: Int, for query: StreamReplicaRequest) -> Bool {
        let offset = max(wanted, stream.firstOffset)
        guard offset < stream.writer.availableEnd else { return false }
        if let chunks = stream.writer.chunks(from: offset, byteLimit: byteLimit) {
            send(chunks, from: offset, to: query)
            return true
        }
        // Files may hold more than this replica has applied, from before a restart.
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
        // Applied records that wait for a full or slow disk are not lost, even if this replica is leaving.
        guard offset >= stream.writer.nextOffset else { return refuse(query) }
        // The log may still bring the records, unless a snapshot replaces it or the group goes on without this replica.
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

    /// The end of the records that the log may hold. A leaving member answers from its files although it may have
    /// entries that it has not applied, and may never learn that they are committed. Delaying its removal is safe.
    private var loggedEnd: UInt64 {
        let hasBacklog = host.progress(of: stream.group).map { $0.applied < $0.lastIndex } ?? false
        guard hasBacklog, stream.isLeaving, stream.queue != nil else { return stream.writer.nextOffset }
        return StreamChunk.offsetLimit
    }

    private func readFiles(_ offsets: Range<UInt64>, byteLimit: Int, for query: StreamReplicaRequest) {
        // A gateway repeats a late read. Reading twice would make slow files slower still.
        let isUnderWay = (0..<fileReads.count).contains {
            fileReads[$0].query.id == query.id && fileReads[$0].query.gateway == query.gateway
        }
        guard fileReads.count < StreamResponder.readingLimit, !isUnderWay else { return refuse(query) }
        fileReads.append((query, now + StreamResponder.fileTimeout))
        stream.wake(at: now + StreamResponder.fileTimeout)
        let offset = offsets.lowerBound
        stream.submit(.read(from: offset, byteLimit: byteLimit)) { [unowned self] result in
            fileReads.popFirst()
            lateCount = max(0, lateCount - 1)
            guard offset >= stream.firstOffset else { return answer(query) }
            var chunks = Array(result.chunks.prefix { $0.endOffset <= offsets.upperBound })
            // A reader with a small share of its gateway's memory must not hold whole blocks.
            if byteLimit < StreamRequest.readLimit { chunks = chunks.map(\.withOwnMemory) }
            guard chunks.isEmpty else { return send(chunks, from: offset, to: query) }
            guard result.failure == nil, let gap = result.inventory?.firstGap(in: offsets), gap.lowerBound == offset
            else { return refuse(query) }
            if stream.service.planted(.readsPastGaps), read(from: gap.upperBound, byteLimit: byteLimit, for: query) {
                return
            }
            // Records that the log still has are not lost. A reader waits only for those that need no restart.
            var start = stream.writer.syncedEnd
            if case .read = query.request { start = stream.writer.logged.start ?? stream.writer.availableEnd }
            let logged = start..<max(start, loggedEnd)
            guard !logged.contains(offset) else { return refuse(query) }
            let end = gap.overlaps(logged) ? logged.lowerBound : gap.upperBound
            reply(.missing(until: end), to: query)
        }
    }

    private func send(_ chunks: [StreamChunk], from offset: UInt64, to query: StreamReplicaRequest) {
        // Records that were given up stay so, even if a disk can read them again.
        let end = stream.givenUp.range(from: offset)?.lowerBound ?? .max
        var chunks = chunks
        while chunks.count > 1, chunks[chunks.count - 1].firstOffset >= end { chunks.removeLast() }
        chunks[0] = chunks[0].dropping(before: offset)
        reply(.chunks(chunks, stream.status), to: query)
    }

    private func resolve(_ position: StreamPosition, for query: StreamReplicaRequest) {
        let status = stream.status
        func found(_ offset: UInt64) {
            // A reader that stops at the end must not wait for last records that were given up.
            let isAtEnd = firstReadable(from: offset) == status.nextOffset
            reply(.position(isAtEnd ? status.nextOffset : max(offset, status.firstOffset), status), to: query)
        }
        switch position {
        case .first: found(status.firstOffset)
        case .last: found(status.lastChunkOffset)
        case .next: found(status.nextOffset)
        case .offset(let offset): found(offset)
        case .offsetOrNext(let offset): found(min(offset, status.nextOffset))
        case .time(let time):
            // Chunks may move from memory to the files during the search, so memory is searched first.
            let inMemory = stream.writer.firstUnwritten(from: time)?.offset ?? status.nextOffset
            let end = stream.writer.writtenEnd
            stream.submit(.findTime(time)) { [unowned self] result in
                guard result.failure == nil, let files = result.inventory else { return refuse(query) }
                // Records that are missing at the end of the files may qualify too.
                let held = max(files.ranges.last?.upperBound ?? 0, stream.firstOffset)
                let offset = min(result.offset ?? (held < end ? held : .max), inMemory)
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

    private func retry(_ list: ReferenceWritableKeyPath<StreamResponder, [Waiting]>) {
        var requests = self[keyPath: list]
        self[keyPath: list] = []
        requests.removeAll { answersNow($0.query) }
        self[keyPath: list] = requests
    }

    func expireWaiting() {
        if stream.lag.isCutOff(hasReaders: !reads.isEmpty) { refuseAll(\.reads) }
        expire(\.reads, with: .chunks([], stream.status))
        expire(\.watches, with: .group(nil))
        while lateCount < fileReads.count {
            let (query, expiry) = fileReads[lateCount]
            guard expiry <= now else { return stream.wake(at: expiry) }
            // A replica that fetches adapts its own timeout, and would drop the late answer.
            if case .read = query.request { refuse(query) }
            lateCount += 1
        }
    }

    private func expire(_ list: ReferenceWritableKeyPath<StreamResponder, [Waiting]>, with answer: StreamReply) {
        let count = self[keyPath: list].partitioningIndex { $0.expiry > now }
        // Without a leader this replica may be cut off, and the gateway should try another.
        let isCutOff = stream.queue?.replica.leader == nil
        for (query, _) in self[keyPath: list][..<count] {
            if isCutOff { refuse(query) } else { reply(answer, to: query) }
        }
        self[keyPath: list].removeFirst(count)
        if let next = self[keyPath: list].first { stream.wake(at: next.expiry) }
    }

    /// Sends the waiting requests to other replicas.
    func refuseWaiting() {
        refuseAll(\.reads)
        refuseAll(\.watches)
    }

    private func refuseAll(_ list: ReferenceWritableKeyPath<StreamResponder, [Waiting]>) {
        for (query, _) in self[keyPath: list] { refuse(query) }
        self[keyPath: list] = []
    }
}

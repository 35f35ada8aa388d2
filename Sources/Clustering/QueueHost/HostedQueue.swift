import LogStore
import NodeTypes
import Primitives
import QueueClient
import QuorumQueue
import Replication
import StreamLog
import Topology

/// One replica of a queue: applies entries to the `QueueMachine` and, on the leader, serves the queue's clients.
final class HostedQueue: HostedMachine {
    let replica: ReplicaHandle
    let host: MachineHost
    unowned let service: QueueService
    private var storage = MachineStorage()
    private(set) var leadership: QueueLeadership?
    /// The stream's messages, or the queue's archive of acknowledged messages; nil if the machine has no `stream`.
    private(set) var stream: StreamReplica?
    private(set) var samples = TrafficSamples()
    /// Set from `noteChange` until the queue's activity is sampled.
    var isChanged = false
    private var confirmedInEarlierTerms: UInt64 = 0
    var head = QueueHead()
    /// The disk reads for `head` that have not completed.
    var headReads: Set<UInt64> = []
    /// Nil until the management API asks for the key of a message group.
    var keyReader: GroupKeyReader?
    var image: QueueImage?
    private(set) var departures = Departures()
    /// Linearizable reads that have not been answered. A read that a quorum has confirmed survives a step-down.
    private var reads: [UInt64: Read] = [:]
    /// When the leader last requested a dead-letter publisher; nil once one is attached.
    private var lastDeadLetterRequest: Instant?
    private var lastTable: (index: LogIndex, term: Term, table: MessageTable)?
    /// What clients have sent with their nodes' votes, while this replica is a candidate.
    private var earlyMessages: [ClientMessage] = []

    enum Read {
        case counts(GatewayID, requestID: UInt64)
        case image(hold: UInt64?)
        case chunk(ScanChunkRequest, ticket: UInt64)
        case stream(StreamReplicaRequest)
    }

    init(_ replica: ReplicaHandle, service: QueueService) {
        self.replica = replica
        self.service = service
        host = service.host
        // A replica without a readable snapshot can be elected before it has a machine.
        if replica.leaderSince != nil { leadership = QueueLeadership(term: replica.term, traffic: QueueTraffic()) }
    }

    // MARK: State

    /// The state machine. Mutating it expands a dormant (compacted) machine for good; reading uses a temporary copy.
    var machine: QueueMachine {
        @inline(__always) unsafeAddress { UnsafePointer(storage.awake ?? cacheMachine()) }
        @inline(__always) unsafeMutableAddress { storage.awake ?? storage.wake() }
    }

    /// The number of remembered deduplication keys. A dormant machine has none.
    var rememberedKeyCount: Int { storage.awake?.pointee.rememberedKeyCount ?? 0 }
    var deadLetterGapCount: Int { storage.deadLetterGapCount }

    /// Reads the machine without waking it. The parameter is `inout` only to avoid a copy; see `inPlace`.
    @inline(__always)
    func readMachine<Value>(_ read: (inout QueueMachine) -> Value) -> Value {
        guard let awake = storage.awake else { return readDormantMachine(read) }
        return inPlace(&awake.pointee, read)
    }

    /// Passes a copy, because the cached machine is freed if `read` reads another dormant queue.
    @inline(never)
    private func readDormantMachine<Value>(_ read: (inout QueueMachine) -> Value) -> Value {
        var machineCopy = machine
        return read(&machineCopy)
    }

    /// Expands the dormant machine for reading. The pointer is valid until another dormant queue of the shard is read.
    @inline(never)
    private func cacheMachine() -> UnsafeMutablePointer<QueueMachine> {
        if let last = service.lastExpanded, last != replica.group { service.queues[last]?.storage.dropCache() }
        service.lastExpanded = replica.group
        return storage.cached()
    }

    func releaseMemory() {
        storage.makeDormant()
        if reads.isEmpty { reads = [:] }
    }

    var state: any GroupState { machine }
    var hasNoLiveEntries: Bool { storage.isDormant || readMachine { $0.isEmpty } }
    var nextTimeout: WallTime? { storage.isDormant ? nil : readMachine { $0.nextTimeout } }
    var servesOtherNodes: Bool { true }
    var hasClients: Bool { !storage.isDormant && readMachine { $0.sessionCount > 0 } }
    var hasWorkInProgress: Bool {
        hasClients && readMachine { $0.consumerCount > 0 ? !$0.isEmpty : $0.messagesUnacknowledged > 0 }
    }
    /// Whether followers must learn of each commit at once. True for a stream, whose consumers read from followers.
    var isUrgent: Bool { stream != nil && readMachine { $0.isStream } }

    var record: QueueRecord? { host.topology.queue(group: replica.group) }
    var isBacklogged: Bool { !storage.isDormant && readMachine { $0.consumerCount > 0 && $0.messagesReady > 0 } }

    /// The number of messages that this replica has confirmed as leader. Entries applied as a follower do not count.
    var confirmed: UInt64 {
        confirmedInEarlierTerms &+ (leadership?.storedCountAtStart.map { machine.traffic.stored &- $0 } ?? 0)
    }

    var sample: QueueSample {
        QueueSample(
            traffic: machine.traffic, ready: machine.reportedReadyCount, unacknowledged: machine.messagesUnacknowledged)
    }

    func apply(_ entry: Entry, now: Instant) {
        let service = service
        service.effects.removeAll(keepingCapacity: true)
        // Replayed entries are not current traffic.
        if entry.header.kind == .commands && !replica.isReplaying {
            samples.noteActivity(at: now, isBacklogged: isBacklogged, sample)
            if !isChanged { noteChange() }
        }
        let hadMoves = storage.awake?.pointee.backlog.reservedCount ?? 0 > 0
        machine.apply(entry, into: &service.effects)
        departures.note(service.effects, hadMoves: hadMoves, at: entry.header.timestamp) {
            storage.awake?.pointee.isForwarding ?? false
        }
        if readMachine({ $0.stream != nil }) { hostedStream().applied(entry) }
        // Followers drop the effects.
        if let leadership {
            if let hold = leadership.hold {
                perform(service.effects, under: hold)
            } else {
                leadership.port.perform(service.effects)
            }
            if !leadership.hasConfirmed && confirmed != confirmedInEarlierTerms {
                leadership.hasConfirmed = true
                replica.noteFirstConfirm()
            }
            if machine.traffic.removalsRevision != leadership.countedTraffic.removalsRevision {
                countRemovals(leadership)
            }
            proposePortCommands(leadership)
            if leadership.autoDeletion != nil || machine.isSealed { noteUse(service.effects) }
        }
        if lastTable != nil && hasNoLiveEntries { lastTable = nil }
    }

    func restore(_ state: any GroupState, at index: LogIndex) {
        guard let restored = state as? QueueMachine else { preconditionFailure("not the state of a queue") }
        // Most queues start without a snapshot, and compacting their initial machines would slow a restart down.
        guard restored.appliedIndex > .zero else {
            storage = MachineStorage()
            return
        }
        machine = restored
        departures = Departures(restoring: restored)
        #if TEST_HOOKS
            if service.streams.planted(.snapshotForgetsSequences) { machine.forgetStreamSequences() }
        #endif
        if machine.stream != nil { hostedStream().restored() }
        storage.makeDormant()
    }

    private func hostedStream() -> StreamReplica {
        if let stream { return stream }
        let streamReplica = service.streams.replica(of: replica.group)
        stream = streamReplica
        streamReplica.attach(to: self)
        return streamReplica
    }

    func persist(then done: @escaping () -> Void) {
        if let stream { stream.writer.persist(then: done) } else { done() }
    }

    func willBeRemoved() {
        if replica.isServing {
            let waiting = machine.messagesReady + machine.messagesDelayed + machine.messagesDead
            let remainingMessages = waiting + machine.messagesUnacknowledged
            service.countRemovals(of: replica) { $0.deleted += UInt64(remainingMessages) }
        }
        dropImage()
        service.refuseScanChunkReads(of: replica.group)
        for id in reads.keys.sorted() {
            if case .image? = reads[id] { service.refuseImage(id) }
            if case .chunk(_, let ticket)? = reads[id] { service.output.scanChunks.append((ticket, .notLeader)) }
        }
        service.remove(replica.group)
    }

    /// Adds the messages that were dropped, dead-lettered or purged since the last call to the node's metrics.
    private func countRemovals(_ leadership: QueueLeadership) {
        let traffic = machine.traffic
        if replica.isServing {
            service.countRemovals(of: replica) { $0.add(traffic.removals, since: leadership.countedTraffic.removals) }
        } else if !replica.isReplaying {
            return
        }
        // Skip removals in replayed entries, which were counted before the restart.
        leadership.countedTraffic = traffic
    }

    // MARK: Leading

    func didBecomeLeader() {
        leadership = QueueLeadership(term: replica.term, traffic: machine.traffic)
        // Propose the version and rules first, so that they apply to all client commands of this term.
        proposeVersionAndRules()
    }

    func startServing() {
        guard let leadership else { return }
        proposeVersionAndRules()
        if replica.hasUnapplied { replica.setNeedsFlush() }
        noteChange()
        leadership.storedCountAtStart = machine.traffic.stored
        leadership.port.caughtUp(machine: machine)
        proposePortCommands(leadership)
        refreshAutoDeletion()
        replica.announceLeadership()
        if replica.isVolatile { replaySpools() }
        let gateways = machine.gatewayNodes.map(\.node)
        for gateway in gateways + host.peerNodes.filter({ !gateways.contains($0) }) { reconcileSessions(of: gateway) }
    }

    func canReleaseLeavingMembers(revision: UInt64) -> Bool {
        stream?.handover.canRelease(revision: revision, term: replica.term) ?? true
    }

    func didStepDown() {
        var notices: [(GatewayID, LeaderMessage)] = []
        leadership?.port.stepDown(term: replica.term, hint: replica.leader, into: &notices)
        service.deliver(notices, group: replica.group)
        confirmedInEarlierTerms = confirmed
        leadership = nil
    }

    /// How long a candidate keeps clients waiting, who could otherwise find the leader through another member.
    private static let candidacyLimit = Interval.milliseconds(500)

    /// Keeps a client's message until the election has ended, and returns whether it did.
    func holdForCandidacy(_ message: ClientMessage) -> Bool {
        guard leadership == nil || !earlyMessages.isEmpty else { return false }
        earlyMessages.append(message)
        passEarlyMessages()
        return true
    }

    private func passEarlyMessages() {
        if let since = replica.candidateSince, host.now - since < Self.candidacyLimit { return }
        let messages = earlyMessages
        earlyMessages = []
        for message in messages { service.pass(message, to: self) }
    }

    func receive(_ message: ClientMessage, _ leadership: QueueLeadership) {
        if case .status(let gateway, let requestID) = message {
            // Every `queue.declare` asks for the counts, and resets the queue's expiry timer.
            // Libraries redeclare queues to keep them.
            leadership.autoDeletion?.lastUse = host.now
            beginRead(.counts(gateway, requestID: requestID))
            return
        }
        if case .demand(let gateway, let requestID) = message {
            // Skip the quorum check: a stale answer only makes a federation link start or stop late.
            return service.deliver([(gateway, .demand(requestID: requestID, of: machine))], group: replica.group)
        }
        let service = service
        service.refreshRules(of: self)
        var answers: [(GatewayID, LeaderMessage)] = []
        let action = readMachine { leadership.port.receive(message, machine: $0, into: &answers) }
        if case .propose(let batch) = action {
            if leadership.takeovers.isEmpty {
                replica.propose(Proposal(batch))
            } else {
                proposeWithoutTakeover(batch, leadership)
            }
        } else {
            replica.setNeedsFlush()
        }
        service.deliver(answers, group: replica.group)
        proposePortCommands(leadership)
    }

    /// Sends the deliveries and answers that the port has collected, as far as the bodies are in memory and the peer
    /// links have capacity.
    func flush() -> Bool {
        if !earlyMessages.isEmpty { passEarlyMessages() }
        guard let leadership else { return false }
        if leadership.port.needsFlush {
            let service = service
            var source = QueueBodies(queue: self, leadership: leadership)
            var messages: [(GatewayID, LeaderMessage)] = []
            leadership.port.flush(
                from: &source, isBackedUp: { service.holdsBack(self.replica.group, from: $0) },
                byteLimit: service.configuration.tickBytesLimit, into: &messages)
            service.deliver(messages, group: replica.group)
        }
        return leadership.port.isPostponed
    }

    /// Whether a batch of only settlements may wait for a later entry. It may while no message needs the credit that it
    /// frees, including messages in unapplied entries.
    func mayDefer(_ proposal: Proposal) -> Bool {
        guard proposal.hasOnlySettlements else { return false }
        let isIdle = !replica.hasUnappliedEntries
        return readMachine { $0.messagesReady == 0 && $0.messagesDead == 0 && (isIdle || $0.hasEligibleConsumer) }
    }

    func propose(_ build: (inout CommandEncoder) -> Void) {
        var encoder = CommandEncoder()
        build(&encoder)
        replica.propose(Proposal(encoder.take()))
    }

    func replaySpools() {
        guard replica.isServing, let leadership else { return }
        let batches = leadership.spoolReplay.run(for: replica.group, on: host)
        for batch in batches where !service.planted(.spoolDropped) { replica.propose(Proposal(batch)) }
    }

    private func proposePortCommands(_ leadership: QueueLeadership) {
        var encoder = CommandEncoder()
        readMachine { leadership.port.encodeGatewayUpCommands(machine: $0, into: &encoder) }
        if !encoder.isEmpty { replica.propose(Proposal(encoder.take())) }
    }

    // MARK: Version and rules

    /// The machine version of `FeatureLevel.floor`. The rules of earlier versions only replay stored entries.
    private static let floorVersion: UInt32 = 8

    var mayPropose: Bool {
        leadership?.proposedVersion ?? 0 >= HostedQueue.floorVersion
            || readMachine { $0.version >= HostedQueue.floorVersion }
    }

    /// Proposes the newest machine version that all nodes support, and the rules that follow from the queue's arguments
    /// and policies, unless the machine has them already.
    func proposeVersionAndRules() {
        guard let leadership else { return }
        let topology = host.topology
        let isNewest = topology.isEnabled(.largeTransactions) || service.planted(.featureGateRemoved)
        let newestVersion: UInt32 = isNewest ? 9 : HostedQueue.floorVersion
        // Below the floor, the node may go back to a release that would ignore the upgrade.
        if topology.hasReachedFloor, max(machine.version, leadership.proposedVersion) < newestVersion {
            leadership.proposedVersion = newestVersion
            var encoder = CommandEncoder()
            encoder.upgrade(to: newestVersion)
            replica.propose(upgrade: Proposal(encoder.take()))
        }
        guard host.isMetadataCurrent, let record else { return }
        proposeStreamRole(of: record, leadership)
        let rules = QueueRules(of: record, in: topology)
        guard leadership.proposedRules ?? machine.rules != rules else { return }
        leadership.proposedRules = rules
        propose { $0.configure(rules, asOf: topology.lastApplied) }
    }

    /// Makes the machine a stream, or turns its archive on or off, as the queue's record and policies require.
    private func proposeStreamRole(of record: QueueRecord, _ leadership: QueueLeadership) {
        stream?.scheduleDueWork()
        let wantedRole = StreamSettings(of: record, in: host.topology).role
        // Until the leader serves, unapplied entries may change the role.
        guard replica.isServing, wantedRole != leadership.proposedStreamRole ?? machine.stream?.role ?? .formerHistory
        else { return }
        leadership.proposedStreamRole = wantedRole
        let command: StreamCommand =
            wantedRole == .stream ? .create(initialOffset: record.initialOffset) : .keepHistory(wantedRole == .history)
        propose { $0.stream(command, isLeaderOnly: true) }
    }

    // MARK: Timer

    /// How often the leader requests a dead-letter publisher while it has none.
    private static let deadLetterRequestInterval = Interval.seconds(1)

    func runPeriodicWork(now: Instant) -> Instant {
        let next = min(requestDeadLetterPublisher(now: now), leadership?.spoolReplay.retryTime ?? .distantFuture)
        guard let leadership, readMachine({ $0.backlog.reservedCount > 0 }) else { return next }
        let watch = leadership.overdueMoveChecker ?? OverdueMoveChecker(now: now)
        leadership.overdueMoveChecker = watch
        return min(next, watch.nextCheck)
    }

    /// Requests a dead-letter publisher if the queue lacks one, and returns when to check again.
    private func requestDeadLetterPublisher(now: Instant) -> Instant {
        guard readMachine({ $0.lacksDeadLetterConsumer }) else {
            lastDeadLetterRequest = nil
            return .distantFuture
        }
        // Wait until the local metadata is current, because the publisher routes by it.
        if host.isMetadataCurrent, lastDeadLetterRequest.map({ now - $0 >= Self.deadLetterRequestInterval }) ?? true {
            lastDeadLetterRequest = now
            service.output.deadLettersWaiting.append(replica.group)
        }
        return now + Self.deadLetterRequestInterval
    }

    func timerFired() {
        service.refreshRules(of: self)
        if let due = leadership?.spoolReplay.retryTime, due <= host.now { replaySpools() }
        leadership?.overdueMoveChecker?.check(self)
    }

    // MARK: Reads

    /// Starts a linearizable read and returns its ID.
    @discardableResult
    func beginRead(_ read: Read) -> UInt64 {
        let id = host.nextRequestID()
        reads[id] = read
        replica.beginRead(id: id)
        return id
    }

    func readIndexAnswered(_ id: UInt64, index: LogIndex?) {
        guard index == nil, let read = reads.removeValue(forKey: id) else { return }
        switch read {
        case .counts(let gateway, let requestID):
            service.refuse(.status(gateway: gateway, requestID: requestID), group: replica.group)
        case .image: service.refuseImage(id)
        case .chunk(_, let ticket): service.output.scanChunks.append((ticket, .notLeader))
        case .stream(let request): service.streams.refuse(request, group: replica.group)
        }
    }

    func answerRead(_ id: UInt64) -> Bool {
        switch reads[id] {
        case .counts(let gateway, let requestID)?:
            // Postpone the answer while the queue may be deleted. If it is, the client gets `groupGone` instead.
            guard !isAbandoned, leadership?.autoDeletion?.end ?? .open == .open else { return false }
            service.deliver([(gateway, .status(requestID: requestID, of: machine))], group: replica.group)
        case .image(let hold)?: takeImage(id: id, under: hold)
        case .chunk(let request, let ticket)?: readScanChunk(request, ticket: ticket)
        case .stream(let request)?:
            if let stream {
                stream.server.answer(request)
            } else {
                service.streams.refuse(request, group: replica.group)
            }
        case nil: break
        }
        reads[id] = nil
        return true
    }

    func entriesRead(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>) {
        if stream?.writer.entriesRead(id, result) == true { return }
        if let read = service.scanChunkReads.removeValue(forKey: id) { return finish(read, result) }
        if keyReader?.finishRead(id, try? result.get().first) == true { return }
        if headReads.remove(id) != nil { head.finishReading(try? result.get().first) } else { imageRead(id, result) }
    }

    func table(of entry: Entry) -> MessageTable {
        if let lastTable, lastTable.index == entry.index, lastTable.term == entry.term { return lastTable.table }
        // Copy the headers: the table outlives the entry, and a slice would keep the bodies in memory too.
        let headers = entry.header.kind == .commands ? entry.headers.withUnsafeBytes { Bytes(copying: $0) } : Bytes()
        let table = MessageTable(headers: headers, bodiesLength: entry.header.bodiesLength)
        lastTable = (entry.index, entry.term, table)
        return table
    }
}

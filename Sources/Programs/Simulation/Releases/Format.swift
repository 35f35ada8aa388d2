import Gateway
import LogStore
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

/// The newest format in a record or a message, with the feature level of the first release that can read it.
///
/// The levels are copied from `Versions.md` in `Replication`, so that a wrong feature gate cannot change them.
struct Format: CustomStringConvertible {
    let level: UInt8
    private let subject: Any

    var description: String { "\("\(subject)".prefix(200)), which needs level \(level)," }

    private init(_ level: UInt8, _ subject: Any) {
        self.level = level
        self.subject = subject
    }

    private init?(newestOf formats: [Format]) {
        guard let newest = formats.max(by: { $0.level < $1.level }) else { return nil }
        self = newest
    }

    /// - Parameter levels: the feature level of each version after the first release's. Later ones are invalid.
    private init?(_ name: String, versionOf bytes: Bytes, levels: [UInt8: UInt8]) {
        guard let version = bytes.withUnsafeBytes({ $0.first }), version >= levels.keys.min() ?? 0 else { return nil }
        self.init(levels[version] ?? .max, "\(name) \(version)")
    }

    // MARK: Records

    init?(_ record: LogRecord, in topology: Topology) {
        switch record {
        case .entry(let entry) where entry.header.kind == .commands:
            if entry.group == .topology {
                self.init(metadataCommands: entry.headers)
            } else if topology.queue(group: entry.group)?.isMQTTStore == false {
                self.init(queueCommands: entry.headers)
            } else {
                return nil
            }
        case .groupCreated(_, let bytes): self.init("group descriptor", versionOf: bytes, levels: [4: 2, 5: 11])
        case .configuration(_, let bytes): self.init("replica metadata", versionOf: bytes, levels: [5: 11, 6: 13])
        case .snapshotChunk(let chunk) where chunk.group == .topology:
            guard let state = try? LZ4Frame.decompress(chunk.bytes, limit: 1 << 30) else { return nil }
            self.init("metadata snapshot", versionOf: state, levels: [6: 2, 7: 5, 8: 9, 9: 12, 10: 13, 11: 14])
        default: return nil
        }
    }

    private init?(metadataCommands headers: Bytes) {
        var formats: [Format] = []
        headers.withUnsafeBytes { headers in
            var reader = ByteReader(headers)
            while let command = try? TopologyRequest(decoding: &reader).command {
                formats.append(Format(Self.level(of: command), command))
            }
        }
        self.init(newestOf: formats)
    }

    private static func level(of command: TopologyCommand) -> UInt8 {
        switch command {
        case .raiseFeatureLevel(let level): level.rawValue
        case .appendToSpools: 14
        case .appendToSpool, .endSpool, .releaseLeavingMembers: 13
        case .setZone: 12
        case .declareQueue(let queue): [QueueRecord.delayQueueName: 13, QueueRecord.mqttStoreName: 11][queue.name] ?? 1
        case .declareExchange(let exchange):
            [.federationUpstream: 11, .localRandom: 8, .recentHistory: 8][exchange.routingType] ?? 1
        case .ifUnchanged(_, let inner): max(10, level(of: inner))
        case .storeLeft, .storesReached: 5
        case .admitNode, .forgetNode, .setQueueMembers, .queueMembersSettled: 2
        case .bootstrap, .putVirtualHost, .deleteVirtualHost, .putUser, .deleteUser, .setPermissions, .clearPermissions,
            .setTopicPermissions, .clearTopicPermissions, .setLimit, .setParameter, .putPolicy, .deletePolicy,
            .deleteExchange, .deleteQueue, .bind, .unbind, .connectionClosed, .registerNode, .replaceStore,
            .nodeIncarnation, .nodeLost:
            1
        }
    }

    private init?(queueCommands headers: Bytes) {
        var formats: [Format] = []
        headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers)
            while let command = try? reader.next() { formats.append(Format(Self.level(of: command, headers), command)) }
        }
        self.init(newestOf: formats)
    }

    private static func level(of command: Command, _ headers: UnsafeRawBufferPointer) -> UInt8 {
        switch command {
        case .markIdle, .readNextNumber, .closeGaps, .forgetGaps: return 15
        case .blocked(_, let deadLetters) where deadLetters.hasFullSession: return 15
        case .stageSettlements, .commit: return 15
        case .readFloor: return 14
        case .setClockLead: return 15
        case .transactionPart, .forgetKeys, .lookAhead: return 13
        case .edit(let edit):
            switch edit.action {
            case .beginMove, .endMove: return 13
            case .delete, .makeReady, .reserve, .release, .finishMove: return edit.mustFit ? 13 : 12
            }
        case .enqueue(let run):
            let options = run.options
            if options.isStaged { return 15 }
            if run.floor(in: headers) != nil { return 14 }
            if options.mustFit || options.isInTransaction { return 13 }
            if options.isAdmitted || run.isGrouped || run.job(in: headers) != nil { return 12 }
            return options.isDeadLetter || options.isLinked ? 11 : options.isKept ? 10 : 1
        case .blocked, .reread, .return(_, _, .lost), .pause, .take, .cancelJob: return 12
        case .stream, .leaderStream, .link, .credit, .annotate, .postpone: return 11
        case .attach(_, let options): return options.usesCredit || options.link != 0 ? 11 : 1
        case .seal(let conditions):
            if conditions.contains(.ignoringUnroutable) { return 15 }
            return conditions.contains(.ignoringHeld) ? 11 : conditions.contains(.ifDeadLettersForwarded) ? 10 : 6
        case .upgrade(let version): return [2: 6, 3: 7, 4: 10, 5: 11, 6: 12, 7: 13, 8: 14, 9: 15][version] ?? .max
        case .configure(let rules, _): return rules.hasExplicitDefaultLimit ? 14 : 1
        case .sealUnused: return 7
        case .serve, .peek: return 6
        case .session, .open, .close, .detach, .setPrefetch, .settle, .return, .discard, .get, .purge,
            .purgeDeadLetters, .reviveDeadLetters, .gatewayDown, .gatewayUp, .gatewayExpired, .detachUnknown, .tick:
            return 1
        }
    }

    // MARK: Peer messages

    init?(_ item: PeerPayloadItem, from sender: NodeID) {
        let forLoop = { (try? LoopContent(decoding: item.content))?.content ?? Bytes() }
        switch item.kind {
        case .client:
            switch try? ClientMessage(decoding: item.content, from: sender) {
            case .commands(let message)?: self.init(queueCommands: message.batch.headers)
            case let message? where !message.isOfFirstRelease: self.init(11, message)
            default: return nil
            }
        case .leader: self.init(leaderMessage: item.content)
        case .leaderToLoop: self.init(leaderMessage: forLoop())
        case .gateway, .gatewayToLoop:
            let content = item.kind == .gateway ? item.content : forLoop()
            self.init("gateway payload", versionOf: content, levels: [2: 11, 3: 11, 4: 11, 5: 12])
        case .topologyCommands: self.init(metadataCommands: item.content)
        case .leaderAnnouncement: self.init(2, item.kind)
        case .logEndsRequest, .logEnds, .metadataRequest, .metadataAnswer, .absenceRequest, .absenceAnswer:
            self.init(5, item.kind)
        case .reachableNodes, .storeHistories, .mark: self.init(11, item.kind)
        case .workerConnection: self.init(12, item.kind)
        // Entries and snapshots were checked as records.
        case .raft, .snapshot, .repairRequest, .repair, .leadershipRequest, .leadershipDenial: return nil
        }
    }

    private init?(leaderMessage bytes: Bytes) {
        switch try? LeaderMessage(decoding: bytes) {
        case .stream(let answer)?: self.init(11, answer)
        case .events(let message)?: self.init(newestOf: message.events.map { Format(Self.level(of: $0), $0) })
        case .notLeader?, .resumeNeeded?, .resumed?, .status?, .groupGone?, nil: return nil
        }
    }

    private static func level(of event: LeaderEvent) -> UInt8 {
        switch event {
        case .deliver(_, _, _, let deliveryRecord, _): deliveryRecord.losses > 0 ? 12 : 1
        case .recalled: 14
        case .held, .positions, .creditStatus: 11
        case .consumerGone: 6
        case .applied, .outcome, .refused, .outOfSequence, .sessionClosed: 1
        }
    }
}

extension ClientMessage {
    fileprivate var isOfFirstRelease: Bool {
        switch self {
        case .commands, .resume, .status: true
        case .demand, .flow, .stream: false
        }
    }
}

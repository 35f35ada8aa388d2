import Gateway
import LogStore
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

/// A format in a record or a message that the previous release cannot read.
///
/// The formats are copied from `Versions.md` in `Replication`, so that a wrong feature gate cannot change them.
struct Format: CustomStringConvertible {
    private let subject: Any

    var description: String { String("\(subject)".prefix(200)) }

    private init(_ subject: Any) { self.subject = subject }

    private init?(_ name: String, versionOf bytes: Bytes, above newest: UInt8) {
        guard let version = bytes.withUnsafeBytes({ $0.first }), version > newest else { return nil }
        self.init("\(name) \(version)")
    }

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
        case .groupCreated(_, let bytes): self.init("group descriptor", versionOf: bytes, above: 5)
        case .configuration(_, let bytes): self.init("replica metadata", versionOf: bytes, above: 6)
        case .snapshotChunk(let chunk) where chunk.group == .topology:
            guard let state = try? LZ4Frame.decompress(chunk.bytes, limit: 1 << 30) else { return nil }
            self.init("metadata snapshot", versionOf: state, above: 11)
        default: return nil
        }
    }

    init?(_ item: PeerPayloadItem, from sender: NodeID) {
        switch item.kind {
        case .client:
            guard case .commands(let message)? = try? ClientMessage(decoding: item.content, from: sender) else {
                return nil
            }
            self.init(queueCommands: message.batch.headers)
        case .gateway: self.init("gateway payload", versionOf: item.content, above: 5)
        case .gatewayToLoop:
            let content = (try? LoopContent(decoding: item.content))?.content ?? Bytes()
            self.init("gateway payload", versionOf: content, above: 5)
        case .counts, .electionRequest: self.init(item.kind)
        case .raft:
            guard item.content.withUnsafeBytes({ $0.first ?? 0 > 8 }) else { return nil }
            self.init("a vote with the end of its log")
        case .topologyCommands: self.init(metadataCommands: item.content)
        // Entries and snapshots were checked as records.
        case .snapshot, .repairRequest, .repair, .leadershipRequest, .leadershipDenial, .leader, .leaderToLoop,
            .leaderAnnouncement, .logEndsRequest, .logEnds, .metadataRequest, .metadataAnswer, .absenceRequest,
            .absenceAnswer, .reachableNodes, .startHistories, .mark, .workerConnection:
            return nil
        }
    }

    private init?(metadataCommands headers: Bytes) {
        let command = headers.withUnsafeBytes { headers -> TopologyCommand? in
            var reader = ByteReader(headers)
            while let command = try? TopologyRequest(decoding: &reader).command {
                if Self.isNew(command) { return command }
            }
            return nil
        }
        guard let command else { return nil }
        self.init(command)
    }

    private init?(queueCommands headers: Bytes) {
        let command = headers.withUnsafeBytes { headers -> Command? in
            var reader = CommandReader(headers)
            while let command = try? reader.next() { if Self.isNew(command) { return command } }
            return nil
        }
        guard let command else { return nil }
        self.init(command)
    }

    // These switches have no default, so that a new command must be classified.

    private static func isNew(_ command: TopologyCommand) -> Bool {
        switch command {
        case .raiseFeatureLevel(let level): level.rawValue > 14
        case .ifUnchanged(_, let inner): isNew(inner)
        case .appendToSpools, .appendToSpool, .endSpool, .releaseLeavingMembers, .setZone, .declareQueue,
            .declareExchange, .directoryLeft, .storesReached, .admitNode, .forgetNode, .setQueueMembers,
            .queueMembersSettled, .bootstrap, .putVirtualHost, .deleteVirtualHost, .putUser, .deleteUser,
            .setPermissions, .clearPermissions, .setTopicPermissions, .clearTopicPermissions, .setLimit, .setParameter,
            .putPolicy, .deletePolicy, .deleteExchange, .deleteQueue, .bind, .unbind, .connectionClosed, .registerNode,
            .replaceDirectory, .nodeIncarnation, .nodeLost:
            false
        }
    }

    private static func isNew(_ command: Command) -> Bool {
        switch command {
        case .markIdle, .readNextNumber, .closeGaps, .forgetGaps, .stageSettlements, .commit, .setClockLead,
            .gatewayOverdue, .holdsReclaimed, .takeMore:
            true
        case .blocked(_, let deadLetters): deadLetters.hasFullSession
        case .enqueue(let run): run.options.isStaged
        case .seal(let conditions): conditions.contains(.ignoringUnroutable)
        case .upgrade(let version): version > 8
        case .readFloor, .transactionPart, .forgetKeys, .lookAhead, .edit, .reread, .pause, .take, .cancelJob, .stream,
            .leaderStream, .link, .credit, .annotate, .postpone, .attach, .configure, .sealUnused, .serve, .peek,
            .session, .open, .close, .detach, .setPrefetch, .settle, .return, .discard, .get, .purge,
            .purgeDeadLetters, .reviveDeadLetters, .gatewayDown, .gatewayUp, .gatewayExpired, .detachUnknown, .tick:
            false
        }
    }
}

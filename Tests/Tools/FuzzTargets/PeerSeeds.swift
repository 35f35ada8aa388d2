import Gateway
import PeerLink
import Primitives
import QueueClient
import QuorumQueue
import Raft
import Replication
import Topology

/// One of each thing that nodes say to each other.
enum PeerSeeds {
    @Sendable static func all() -> [[UInt8]] {
        let messages = messages
        var seeds = messages.map { [5, $0.0.rawValue - 1, 5] + $0.1.toArray() }
        let payload = encoded { writer in
            for (kind, content) in messages where content.count < 80 {
                writer.write(kind.rawValue)
                writer.write(UInt64(5))
                writer.write(UInt32(content.count))
                writer.write(content)
            }
        }
        seeds.append([1, 7] + frame(6, 0, payload.toArray()))
        let total = [UInt8(truncatingIfNeeded: payload.count), UInt8(payload.count >> 8), 0, 0]
        seeds.append(
            [1, 255] + frame(6, 3, total + payload[0..<50].toArray())
                + frame(6, 0, payload[50..<payload.count].toArray()))
        let stream = encoded {
            PeerFrame(kind: .message, payload: messages.first?.1 ?? Bytes()).encode(into: &$0)
            PeerFrame(kind: .farewell, payload: Bytes([1])).encode(into: &$0)
        }
        seeds.append([0, 3] + stream.toArray())
        for position in 0..<8 as Range<UInt8> { seeds.append([2, position, min(position + 1, 6)] + hello) }
        for position in 1..<6 as Range<UInt8> { seeds.append([2, position, PeerFrameKind.refusal.rawValue] + refusal) }
        let heartbeat = encoded {
            Heartbeat(
                node: NodeID(1), incarnation: Incarnation(2), sequence: 3, sentAt: Instant(nanoseconds: 4),
                pendingSyncTime: .milliseconds(5), loopStallTime: .milliseconds(6), digest: 7, frame: 8
            ).encode(into: &$0)
        }.toArray()
        seeds.append([3] + [25] + heartbeat + [30] + heartbeat + [255] + heartbeat)
        var metadata = ReplicaMetadata(UnverifiedLogRange(transferredThrough: LogIndex(9)))
        seeds.append([4] + metadata.encoded().toArray())
        metadata.configurations = [.init(index: LogIndex(3), term: Term(1), descriptor: descriptor)]
        metadata.installation = .init(snapshot: LogIndex(5), index: LogIndex(3), descriptor: descriptor)
        seeds.append([4] + metadata.encoded().toArray())
        metadata.losses = descriptor.members
        seeds.append([4] + metadata.encoded().toArray())
        metadata.awaitsEpoch = true
        return seeds + [[4] + metadata.encoded().toArray(), [4] + descriptor.encoded().toArray()]
    }

    private static func frame(_ kind: UInt8, _ flags: UInt8, _ payload: [UInt8]) -> [UInt8] {
        [kind, flags, UInt8(truncatingIfNeeded: payload.count), UInt8(payload.count >> 8)] + payload
    }

    /// The first frame's payload of node 2, as `PeerHello` lays it out.
    private static let hello: [UInt8] = encoded {
        $0.write([1, 1, 0, 2, 0, 1, 0, 0, 1])
        for number in [1, 2] as [UInt64] { $0.write(number) }
        $0.write(UInt16(2))
        for number in [1, 2] as [UInt64] { $0.write(number) }
        $0.write(UInt32(1))
        $0.write(UInt16(1))
        for number in [0, 0] as [UInt64] { $0.write(number) }
        $0.write([UInt8](repeating: 2, count: 32))
        // Where it listens, and what its start found.
        $0.write(UInt16(1))
        $0.writeLengthPrefixed("localhost")
        $0.write(UInt32(0))
        $0.write(UInt64(9))
    }.toArray()

    /// A refusal as stale, by a node that knows a later start.
    private static let refusal: [UInt8] = encoded {
        $0.write(PeerRefusalCode.stale.rawValue)
        $0.writeLengthPrefixed("stale")
        $0.write(UInt32(3))
    }.toArray()

    private static let descriptor = GroupDescriptor(
        members: (1...4).map {
            .init(
                node: NodeID($0), directoryID: DirectoryID(high: 1, low: UInt64($0)), role: $0 == 4 ? .learner : .voter)
        }, preferredLeader: NodeID(2))

    private static func noop(_ index: UInt64) -> Entry {
        let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
        return Entry(
            kind: .noop, group: GroupID(5), index: LogIndex(index), term: Term(2), timestamp: WallTime(milliseconds: 1),
            headers: nothing, bodies: nothing)
    }

    private static var messages: [(PeerMessageKind, Bytes)] {
        raft.map { (.raft, $0) } + client.map { message in (.client, encoded { message.encode(into: &$0) }) }
            + leader.map { message in (.leader, encoded { message.encode(into: &$0) }) }
            + MachineSeeds.topologyCommands.indices.map { (.topologyCommands, MachineSeeds.request($0)) }
            + snapshot.map { message in (.snapshot, encoded { message.encode(into: &$0) }) }
            + [
                (.leadershipRequest, Bytes([UInt8](repeating: 1, count: 32))),
                (.leaderAnnouncement, Bytes([UInt8](repeating: 1, count: 32))), (.logEndsRequest, Bytes()),
                (.logEnds, Bytes([UInt8](repeating: 1, count: 50))), (.reachableNodes, Bytes([1, 0, 3, 0])),
                (.startHistories, Bytes([0, 1] + [UInt8](repeating: 1, count: 32))),
                (.gateway, Bytes([UInt8(5)] + [UInt8](repeating: 1, count: 30))),
                (.repair, encoded { $0.write(noop(7).bytes) }),
                (
                    .gateway,
                    encoded { writer in
                        writer.write(GatewayMessage.version)
                        for message in gateway { message.encode(into: &writer) }
                    }
                ), (.leaderToLoop, toLoop { writer in leader.first?.encode(into: &writer) }),
                (
                    .gatewayToLoop,
                    toLoop { writer in
                        writer.write(GatewayMessage.version)
                        gateway.first?.encode(into: &writer)
                    }
                ),
            ]
    }

    private static func toLoop(_ write: (inout ByteWriter) -> Void) -> Bytes {
        encoded { writer in
            writer.write(UInt16(1))
            write(&writer)
        }
    }

    private static var raft: [Bytes] {
        let append = Append(
            term: Term(2), prevIndex: LogIndex(6), prevTerm: Term(1), commit: LogIndex(6), count: 2,
            entriesTerm: Term(2), rank: 1, readContext: 3)
        let reply = AppendReply(
            term: Term(2), isAccepted: false, index: LogIndex(6), hintIndex: LogIndex(3), hintTerm: Term(1),
            readContext: 1, mayVote: true)
        let messages: [RaftMessage] = [
            .preVote(PreVote(term: Term(3), lastIndex: LogIndex(9), lastTerm: Term(2), rank: 0)),
            .preVoteReply(VoteReply(term: Term(3), isGranted: true)),
            .vote(Vote(term: Term(3), lastIndex: LogIndex(9), lastTerm: Term(2), isTransfer: true)),
            .voteReply(VoteReply(term: Term(3), isGranted: false)), .appendReply(reply), .timeoutNow(Term(2)),
            .leaderGone(Term(2)),
        ]
        let entries = encoded {
            RaftMessage.append(append).encode(into: &$0)
            $0.write(noop(7).bytes)
            $0.write(noop(8).bytes)
        }
        return messages.map { message in encoded { message.encode(into: &$0) } } + [entries]
    }

    private static var client: [ClientMessage] {
        let session = ResumedSession(
            number: 3, answered: 1, lastSequence: 9, consumers: [ResumedConsumer(number: 1, received: 4)])
        return MachineSeeds.batches.prefix(2).map {
            .commands(CommandMessage(gateway: MachineSeeds.gateway, epoch: 1, number: 2, batchID: 3, batch: $0))
        } + [
            .resume(
                ResumeRequest(
                    gateway: MachineSeeds.gateway, incarnation: Incarnation(1), epoch: 2, sessions: [session])),
            .status(gateway: MachineSeeds.gateway, requestID: 7),
            .flow(
                FlowMessage(
                    gateway: MachineSeeds.gateway, epoch: 2, number: 1,
                    changes: [FlowChange(session: 3, consumer: 1, .paused)])),
        ]
    }

    private static var leader: [LeaderMessage] {
        let progress = [SessionProgress(number: 1, lastApplied: nil), SessionProgress(number: 2, lastApplied: 3)]
        let events: [LeaderEvent] = [
            .applied(session: 1, through: 9), .outcome(session: 1, sequence: 2, .got(number: 3, remaining: 4)),
            .outcome(session: 1, sequence: 3, .purged(5)), .outcome(session: 1, sequence: 4, .getEmpty),
            .refused(session: 1, .stale), .outOfSequence(session: 2, expected: 8), .sessionClosed(session: 3),
            .deliver(
                session: 4, consumer: 1, firstNumber: 2,
                DeliveryRecord(deliveryCount: 1, acquiredCount: 2, redelivered: true),
                bodies: MessageBodies(Bytes("abbc"), lengths: [1, 2, 1])),
        ]
        return [
            .notLeader(epoch: 1, term: Term(2), hint: NodeID(3)), .resumeNeeded(epoch: 4), .groupGone,
            .resumed(
                ResumeReply(epoch: 1, term: Term(2), acceptedThrough: 3, sessions: progress, unlisted: progress)),
            .events(
                LeaderEvents(
                    epoch: 1, number: 2, gateway: MachineSeeds.gateway, incarnation: Incarnation(1), events: events)),
            .status(requestID: 1, ready: 2, unacknowledged: 3, consumers: 4),
        ]
    }

    private static var snapshot: [SnapshotMessage] {
        let name = SnapshotID(index: LogIndex(9), term: Term(2))
        return [
            .offer(
                SnapshotOffer(
                    name: name, leaderTerm: Term(2), byteCount: 100,
                    live: [LogIndex(1)...LogIndex(1), LogIndex(3)...LogIndex(8)],
                    configuration: .init(index: LogIndex(4), descriptor: descriptor))),
            .request(name, after: LogIndex(3), offset: 9),
            .entries(name, after: LogIndex(4), through: LogIndex(9), [noop(7), noop(8)]),
            .chunk(name, offset: 77, Bytes("state")),
        ]
    }

    private static var gateway: [GatewayMessage] {
        let resources = NodeResources(
            reading: ResourceReading(memoryUsed: 5, diskFree: nil), limits: ResourceLimits(memory: 7, diskFree: 9),
            alarms: [.memory])
        return [
            .resources(resources), .directReply(.deliver(channel: 1, message: Bytes("reply"))),
            .directReply(.find(request: 1, channel: 2, name: "n")), .directReply(.found(request: 1, true)),
            .trace("order", in: GroupID(5)),
        ]
    }
}

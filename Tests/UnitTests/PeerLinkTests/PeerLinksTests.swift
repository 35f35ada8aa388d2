import NIOCore
import NIOPosix
import NodeTypes
import PeerLink
import Primitives
import Synchronization
import Testing

@Suite(.serialized, .timeLimit(.minutes(2))) struct PeerLinksTests {
    @Test func nodesExchangeMessagesInOrderAndStopCleanly() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group)
            let before = await first.recorder.wait { $0 == .up(second.identity, Bytes("hello from n2")) }
            #expect(before.contains(.verdict(.up(NodeID(2), Incarnation(1)))))
            _ = await second.recorder.wait { $0 == .up(first.identity, Bytes("hello from n1")) }

            let large = Bytes([UInt8](repeating: 42, count: 9 << 20))
            let isSent = try await first.run { links in
                for number in 0..<1_000 {
                    links.send(Bytes("message \(number)"), followedBy: [Bytes("!"), Bytes("?")], to: NodeID(2))
                }
                let isSent = links.send(large, to: NodeID(2))
                links.send(Bytes(), to: NodeID(2))
                links.flush()
                return isSent && !links.send(Bytes("nobody"), to: NodeID(9))
            }
            #expect(isSent)
            let messages = await second.recorder.wait { $0 == .received(Bytes(), NodeID(1)) }.compactMap { event in
                if case .received(let payload, NodeID(1)) = event { return payload } else { return nil }
            }
            #expect(messages.count == 1_002)
            #expect(messages.prefix(1_000).enumerated().allSatisfy { $1 == Bytes("message \($0)!?") })
            #expect(messages[1_000].count == large.count)
            #expect(CRC32C.checksum(messages[1_000]) == CRC32C.checksum(large))

            let status = try await second.run { $0.snapshot() }
            #expect(status.count == 1 && status[0].linked == first.identity && status[0].traffic.received > 9 << 20)

            try await first.stop()
            let end = await second.recorder.wait { $0 == .verdict(.suspected(NodeID(1), .stopping)) }
            #expect(!end.contains(.verdict(.suspected(NodeID(1), .linkReset))))
            try await second.stop()
        }
    }

    @Test func encryptedNodesConnectAndUnencryptedPeerIsRefused() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group, encryption: FakeTLSHandler.encryption)
            _ = await first.recorder.wait { $0 == .up(second.identity, Bytes("hello from n2")) }
            try await first.run { links in
                links.send(Bytes("psst"), to: NodeID(2))
                links.flush()
            }
            _ = await second.recorder.wait { $0 == .received(Bytes("psst"), NodeID(1)) }
            try await first.stop()
            await #expect(throws: (any Error).self) {
                try await FakePeer.connect(try fakeParameters(incarnation: 2), port: second.port, on: group.next())
            }
            try await second.stop()
        }
    }

    /// A heartbeat's `frame` is the number of the last synced write in its sender's log.
    @Test func heartbeatsCarryDigestAndDurableFrame() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group)
            _ = await first.recorder.wait { $0 == .verdict(.up(NodeID(2), Incarnation(1))) }
            var heartbeat: Heartbeat?
            while heartbeat == nil {
                heartbeat = try await first.run { $0.lastHeartbeat(of: NodeID(2)) }
                await Task.yield()
            }
            #expect(heartbeat?.digest == 101)
            #expect(heartbeat?.pendingSyncTime == .zero)
            #expect(heartbeat?.frame == 42)
            try await second.stop()
            let directoryID = second.identity.directoryID
            let frames = try await first.run { $0.frames(of: directoryID) }
            #expect(frames.map(\.frame) == [42] && frames.map(\.incarnation) == [second.identity.incarnation])
            #expect(try await first.run { $0.frames(of: DirectoryID(high: 9, low: 9)) } == [])
            try await first.stop()
        }
    }

    @Test func decreasingDurableFrameIsDetectedAsRollback() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group)
            let peerIdentity = second.identity
            second.log.frame.withLock { $0 = 43 }
            while try await first.run({ $0.frames(of: peerIdentity.directoryID).last?.frame }) != 43 {
                await Task.yield()
            }
            #expect(try await !first.run { $0.isRolledBack(peerIdentity) })
            second.log.frame.withLock { $0 = 42 }
            while try await first.run({ $0.lastHeartbeat(of: peerIdentity.node)?.frame }) != 42 { await Task.yield() }
            #expect(try await first.run { $0.isRolledBack(peerIdentity) })
            try await first.stop()
            try await second.stop()
        }
    }

    @Test func firstHeartbeatAfterPeerIsReaddedIsAccepted() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group)
            let (peerIdentity, endpoint) = (first.identity, second.endpoint())
            while try await second.run({ $0.lastHeartbeat(of: peerIdentity.node)?.sequence ?? 0 }) < 40 {
                await Task.yield()
            }
            try await first.run { $0.remove(endpoint.node) }
            // The heartbeat thread learns of the removal a little later.
            while try await second.run({ $0.snapshot()[0].silence }) < .milliseconds(200) { await Task.yield() }
            first.log.frame.withLock { $0 = 43 }
            try await first.run { $0.add(endpoint) }
            // The log position is recorded even if the failure detector treats the heartbeat as a duplicate.
            while try await second.run({ $0.frames(of: peerIdentity.directoryID).last?.frame }) != 43 {
                await Task.yield()
            }
            #expect(try await second.run { $0.lastHeartbeat(of: peerIdentity.node)?.frame } == 43)
            try await first.stop()
            try await second.stop()
        }
    }

    @Test func crashAndRestartOfPeerAreDetected() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            let channel = try await FakePeer.connect(
                try fakeParameters(incarnation: 1), port: node.port, on: group.next())
            let up = await node.recorder.wait { if case .up = $0 { true } else { false } }
            #expect(up.contains(.verdict(.up(NodeID(1), Incarnation(1)))))
            try await channel.close()
            let down = await node.recorder.wait { $0 == .verdict(.suspected(NodeID(1), .linkReset)) }
            #expect(down.count == 2)
            guard case .down(NodeID(1), .reset) = down[0] else {
                Issue.record("\(down)")
                return
            }
            // A new incarnation is also detected while the old one's connection is still open.
            _ = try await FakePeer.connect(try fakeParameters(incarnation: 2), port: node.port, on: group.next())
            _ = await node.recorder.wait { if case .up = $0 { true } else { false } }
            _ = try await FakePeer.connect(try fakeParameters(incarnation: 3), port: node.port, on: group.next())
            let replaced = await node.recorder.wait { if case .up = $0 { true } else { false } }
            #expect(
                replaced.prefix(3) == [
                    .down(NodeID(1), .newIncarnation(Incarnation(3))),
                    .verdict(.suspected(NodeID(1), .newIncarnation(Incarnation(3)))),
                    .verdict(.up(NodeID(1), Incarnation(3))),
                ])
            await #expect(throws: PeerRefusal.self) {
                _ = try await FakePeer.connect(try fakeParameters(incarnation: 2), port: node.port, on: group.next())
            }
            try await node.stop()
        }
    }

    @Test func closedHeartbeatConnectionCausesSuspicion() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            var heartbeatParameters = try fakeParameters(incarnation: 1)
            heartbeatParameters.kind = .heartbeat
            let channel = try await FakePeer.connect(heartbeatParameters, port: node.port, on: group.next())
            _ = await node.recorder.wait { $0 == .verdict(.up(NodeID(1), Incarnation(1))) }
            try await channel.close()
            let down = await node.recorder.wait { $0 == .verdict(.suspected(NodeID(1), .linkReset)) }
            #expect(down.count == 1)
            try await node.stop()
        }
    }

    @Test func silentPeerIsSuspectedAndDisconnected() async throws {
        try await withGroup { group in
            let nowhere = PeerEndpoint(node: NodeID(1), address: PeerAddress(host: "127.0.0.1", port: 1))
            let node = try await Node.start(2, peers: [nowhere], silence: .milliseconds(200), on: group)
            // Like a frozen process, the fake peer keeps its socket open and sends no heartbeats.
            let channel = try await FakePeer.connect(
                try fakeParameters(incarnation: 1), port: node.port, on: group.next())
            let events = await node.recorder.wait { $0 == .down(NodeID(1), .silent) }
            let reasons = events.compactMap { event -> SuspicionReason? in
                if case .verdict(.suspected(NodeID(1), let reason)) = event { return reason } else { return nil }
            }
            guard case .silence(let silence) = reasons.last else {
                Issue.record("\(events)")
                return
            }
            #expect(silence >= .milliseconds(200))
            try await channel.closeFuture.get()
            try await node.stop()
        }
    }

    @Test func peerThatDoesNotReadIsDisconnectedOnOverflow() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            let channel = try await FakePeer.connect(
                try fakeParameters(incarnation: 1), port: node.port, on: group.next())
            _ = await node.recorder.wait { if case .up = $0 { true } else { false } }
            let message = Bytes([UInt8](repeating: 3, count: 1 << 20))
            try await channel.setOption(.autoRead, value: false).get()
            // The socket buffers absorb some of these messages.
            let isBackedUp = try await node.run { links in
                for _ in 0..<16 { links.send(message, to: NodeID(1)) }
                links.flush()
                return links.isBackedUp(NodeID(1))
            }
            #expect(isBackedUp)
            try await channel.setOption(.autoRead, value: true).get()
            _ = await node.recorder.wait { $0 == .drained(NodeID(1)) }
            #expect(try await node.run { !$0.isBackedUp(NodeID(1)) })

            try await channel.setOption(.autoRead, value: false).get()
            let sent = try await node.run { links in
                var sent = 0
                while sent < 1_000 && links.send(message, to: NodeID(1)) {
                    links.flush()
                    sent += 1
                }
                #expect(!links.send(Bytes([1]), to: NodeID(1)), "a message followed one that was dropped")
                return sent
            }
            // Up to half of the high-water mark was still waiting.
            #expect(sent >= 21 && sent < 1_000)
            let end = await node.recorder.wait { if case .down = $0 { true } else { false } }
            #expect(end.last == .down(NodeID(1), .overflow))
            try await channel.close()
            try await node.stop()
        }
    }

    @Test func oversizedMessageResetsLink() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group)
            _ = await first.recorder.wait { if case .up = $0 { true } else { false } }
            let part = Bytes([UInt8](repeating: 3, count: 1 << 20))
            let sent = try await first.run { links in
                let parts = [Bytes](repeating: part, count: links.configuration.limits.messageBytes / part.count)
                return [links.send(part, followedBy: parts, to: NodeID(2)), links.send(part, to: NodeID(2))]
            }
            #expect(sent == [false, false])
            let events = await first.recorder.wait { if case .down = $0 { true } else { false } }
            #expect(events.last == .down(NodeID(2), .overflow))
            try await first.stop()
            try await second.stop()
        }
    }

    @Test func largeMessagesToSlowPeerStayInOrderAndReportDrain() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group)
            _ = await first.recorder.wait { if case .up = $0 { true } else { false } }
            _ = await second.recorder.wait { if case .up = $0 { true } else { false } }
            let isBackedUp = try await first.run { links in
                for number in 0..<3 {
                    links.send(Bytes([UInt8](repeating: UInt8(number), count: 5 << 20)), to: NodeID(2))
                    links.send(Bytes("behind \(number)"), to: NodeID(2))
                }
                links.flush()
                return links.isBackedUp(NodeID(2))
            }
            #expect(isBackedUp)
            let messages = await second.recorder.wait { $0 == .received(Bytes("behind 2"), NodeID(1)) }.compactMap {
                if case .received(let payload, NodeID(1)) = $0 { return payload } else { return nil }
            }
            #expect(messages.count == 6)
            for number in 0..<3 {
                #expect(messages[2 * number].count == 5 << 20 && messages[2 * number][77] == UInt8(number))
                #expect(messages[2 * number + 1] == Bytes("behind \(number)"))
            }
            _ = await first.recorder.wait { $0 == .drained(NodeID(2)) }
            #expect(try await first.run { !$0.isBackedUp(NodeID(2)) })
            try await first.stop()
            try await second.stop()
        }
    }

    @Test func malformedBytesCloseOnlyTheirLink() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            let channel = try await FakePeer.connect(
                try fakeParameters(incarnation: 1), port: node.port, on: group.next())
            _ = await node.recorder.wait { if case .up = $0 { true } else { false } }
            try await channel.writeAndFlush(ByteBuffer(repeating: 0xee, count: 100))
            let down = await node.recorder.wait { if case .down = $0 { true } else { false } }
            guard case .down(NodeID(1), .malformed(.tooLong)) = down.last else {
                Issue.record("\(down)")
                return
            }
            try await channel.closeFuture.get()
            // A newer connection of the same process replaces an open one, an older one is refused.
            _ = try await FakePeer.connect(
                try fakeParameters(incarnation: 1, attempt: 5), port: node.port, on: group.next())
            _ = await node.recorder.wait { if case .up = $0 { true } else { false } }
            await #expect(throws: PeerRefusal.self) {
                _ = try await FakePeer.connect(
                    try fakeParameters(incarnation: 1, attempt: 4), port: node.port, on: group.next())
            }
            _ = try await FakePeer.connect(
                try fakeParameters(incarnation: 1, attempt: 6), port: node.port, on: group.next())
            let replaced = await node.recorder.wait { if case .up = $0 { true } else { false } }
            #expect(replaced.first == .down(NodeID(1), .replaced))
            try await node.stop()
        }
    }

    @Test func wrongProtocolSecretOrDataDirectoryIsRefused() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            let amqpClient = try await ClientBootstrap(group: group.next())
                .connect(host: "127.0.0.2", port: Int(node.port)).get()
            try await amqpClient.writeAndFlush(ByteBuffer(string: "AMQP\0\0\u{9}\u{1}"))
            try await amqpClient.closeFuture.get()

            var withWrongSecret = try fakeParameters(incarnation: 1)
            withWrongSecret.secrets = [try secret("guess")]
            await #expect(throws: PeerRefusal(.secret, "n1 does not share a secret with n2")) {
                _ = try await FakePeer.connect(withWrongSecret, port: node.port, on: group.next())
            }
            let directoryID = DirectoryID(high: 6, low: 6)
            node.recorder.refusedStores.withLock { $0 = [directoryID] }
            var withRefusedDirectory = try fakeParameters(incarnation: 1)
            withRefusedDirectory.identity.directoryID = directoryID
            await #expect(throws: PeerRefusal(.notAdmitted, "another store")) {
                _ = try await FakePeer.connect(withRefusedDirectory, port: node.port, on: group.next())
            }
            #expect(try await node.run { !$0.isLinked(NodeID(1)) })
            try await node.stop()
        }
    }

    @Test func restartedNodeIsReconnected() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group)
            _ = await first.recorder.wait { if case .up = $0 { true } else { false } }
            _ = await second.recorder.wait { if case .up = $0 { true } else { false } }
            let port = second.port
            try await second.stop()
            _ = await first.recorder.wait { $0 == .verdict(.suspected(NodeID(2), .stopping)) }
            let restartedNode = try await Node.start(
                2, incarnation: 2, peers: [first.endpoint()], port: port, on: group)
            let events = await first.recorder.wait {
                if case .up(let peer, _) = $0 { peer == restartedNode.identity } else { false }
            }
            #expect(events.contains(.verdict(.up(NodeID(2), Incarnation(2)))))
            try await first.stop()
            try await restartedNode.stop()
        }
    }
}

import NIOCore
import NIOPosix
import PeerLink
import Primitives
import Synchronization
import Testing

/// Peers whose address has changed, and processes that are stale or refused.
@Suite(.serialized, .timeLimit(.minutes(2))) struct FindingTests {
    @Test func peerIsFoundAtAdvertisedAddress() async throws {
        try await withGroup { group in
            let old = PeerEndpoint(node: NodeID(2), address: PeerAddress(host: "localhost", port: 1))
            let first = try await Node.start(1, peers: [old], on: group)
            let second = try await Node.start(2, peers: [first.endpoint()], on: group)
            // The node with the lower ID dials the link.
            _ = await first.recorder.wait { $0 == .up(second.identity, Bytes("hello from n2")) }
            // Heartbeats arrive in both directions.
            for (node, other) in [(first, NodeID(2)), (second, NodeID(1))] {
                while try await node.run({ $0.lastHeartbeat(of: other) }) == nil { await Task.yield() }
            }
            try await first.stop()
            try await second.stop()
        }
    }

    @Test func nodeWithHostNameListensOnAllInterfaces() async throws {
        try await withGroup { group in
            let nowhere = PeerEndpoint(node: NodeID(1), address: PeerAddress(host: "127.0.0.1", port: 1))
            let node = try await Node.start(2, peers: [nowhere], host: "this-is-no-name.invalid", on: group)
            _ = try await FakePeer.connect(try fakeParameters(incarnation: 1), port: node.port, on: group.next())
            _ = await node.recorder.wait { if case .up = $0 { true } else { false } }
            try await node.stop()
        }
    }

    @Test func staleIncarnationIsToldOfNewerOne() async throws {
        try await withGroup { group in
            let (first, second) = try await pair(group)
            try await first.stop()
            let third = try await Node.start(1, incarnation: 7, peers: [second.endpoint()], on: group)
            _ = await third.recorder.wait { if case .up = $0 { true } else { false } }
            try await third.stop()
            let staleNode = try await Node.start(1, incarnation: 3, peers: [second.endpoint()], on: group)
            _ = await staleNode.recorder.wait { $0 == .staleIncarnation(Incarnation(7)) }
            try await staleNode.stop()
            try await second.stop()
        }
    }

    @Test func refusedPeerCannotOpenHeartbeatConnection() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            var heartbeatParameters = try fakeParameters(incarnation: 1)
            heartbeatParameters.kind = .heartbeat
            let open = try await FakePeer.connect(heartbeatParameters, port: node.port, on: group.next())
            node.recorder.refusedStores.withLock { $0 = [heartbeatParameters.identity.directoryID] }
            let refusal = PeerRefusal(.notAdmitted, "another store")
            await #expect(throws: refusal) {
                _ = try await FakePeer.connect(try fakeParameters(incarnation: 1), port: node.port, on: group.next())
            }
            try await open.closeFuture.get()
            heartbeatParameters.attempt = 2
            await #expect(throws: refusal) {
                _ = try await FakePeer.connect(heartbeatParameters, port: node.port, on: group.next())
            }
            node.recorder.refusedStores.withLock { $0 = [] }
            // Each refused attempt asks the delegate again, so a later attempt succeeds.
            while (try? await FakePeer.connect(heartbeatParameters, port: node.port, on: group.next())) == nil {
                heartbeatParameters.attempt += 1
            }
            try await node.stop()
        }
    }
}

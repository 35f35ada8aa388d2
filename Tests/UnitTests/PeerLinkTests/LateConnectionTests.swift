import NIOCore
import NIOPosix
import PeerLink
import Primitives
import Testing

/// Packet loss delays the end of a handshake until its dialler has given up and opened another connection.
@Suite(.serialized, .timeLimit(.minutes(2))) struct LateConnectionTests {
    private func peerIdentity(_ incarnation: UInt32) -> PeerIdentity {
        PeerIdentity(node: NodeID(1), directoryID: DirectoryID(high: 1, low: 1), incarnation: Incarnation(incarnation))
    }

    @Test func connectionIsRejectedIfNewerOneFromSameNodeIsOpen() {
        var order = ConnectionOrder()
        let first = order.begin()
        let second = order.begin()
        let third = order.begin()
        let fourth = order.begin()
        let openedConnections = [
            order.open(third, with: NodeID(1)), order.open(first, with: NodeID(1)),
            order.open(second, with: NodeID(2)), order.open(fourth, with: NodeID(1)),
        ]
        #expect(openedConnections == [true, false, true, true])
    }

    @Test func onlyDecreasingFrameOfSameIncarnationIsRollback() {
        var tracker = LogPositionTracker()
        for (incarnation, frame) in [(1, 7), (1, 7), (1, 9), (2, 3), (1, 1)] as [(UInt32, UInt64)] {
            tracker.heard(frame: frame, from: peerIdentity(incarnation))
        }
        #expect(!tracker.isRolledBack(peerIdentity(1)) && !tracker.isRolledBack(peerIdentity(2)))
        tracker.heard(frame: 2, from: peerIdentity(2))
        #expect(tracker.isRolledBack(peerIdentity(2)))
        #expect(tracker.frames(of: peerIdentity(1).directoryID).map(\.frame) == [9, 3])
        for incarnation in 3...9 as ClosedRange<UInt32> { tracker.heard(frame: 5, from: peerIdentity(incarnation)) }
        #expect(tracker.frames(of: peerIdentity(1).directoryID).map(\.incarnation.rawValue) == [6, 7, 8, 9])
    }

    @Test func lateHeartbeatsAreNotMistakenForRollback() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            var parameters = try fakeParameters(incarnation: 1)
            parameters.kind = .heartbeat
            let process = parameters.identity
            var lateConnection = try await FakePeer.open(
                parameters, port: node.port, on: group.next(), withholdsWelcome: true)
            parameters.attempt += 1
            var newer = try await FakePeer.open(parameters, port: node.port, on: group.next())
            let old = lateConnection.heartbeat(frame: 40)
            let new = newer.heartbeat(frame: 50)
            await newer.send(new)
            while try await node.run({ $0.frames(of: process.directoryID).last?.frame }) != 50 { await Task.yield() }
            await lateConnection.send(lateConnection.opening.welcome, old)
            while lateConnection.channel.isActive && newer.channel.isActive { await Task.yield() }
            #expect(newer.channel.isActive)
            // Stopping waits for the heartbeat thread, which has then handled everything that it had read.
            try await node.stop()
            #expect(try await !node.run { $0.isRolledBack(process) })
        }
    }

    @Test func aLateDataConnectionDoesNotReplaceTheLink() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            let lateConnection = try await FakePeer.open(
                try fakeParameters(incarnation: 1), port: node.port, on: group.next(), withholdsWelcome: true)
            let newer = try await FakePeer.open(
                try fakeParameters(incarnation: 1, attempt: 2), port: node.port, on: group.next())
            _ = await node.recorder.wait { if case .up = $0 { true } else { false } }
            await lateConnection.send(lateConnection.opening.welcome)
            while lateConnection.channel.isActive && newer.channel.isActive { await Task.yield() }
            #expect(newer.channel.isActive)
            try await node.stop()
        }
    }
}

import Foundation
import LogStore
import Logging
import NIOCore
import NIOPosix
import NodeTypes
import PeerLink
import Primitives
import QueueHost
import Replication
import Testing
import Topology

/// A node with real sockets and a real disk, and a peer that sends arbitrary payloads.
@Suite(.timeLimit(.minutes(1))) struct ReplicationNodeTests {
    fileprivate static let liveness = {
        var liveness = LivenessConfiguration()
        // The timeout is long, so that a loaded machine does not cause false suspicions.
        liveness.minimumFailureTimeout = .seconds(20)
        liveness.maximumFailureTimeout = .seconds(20)
        return liveness
    }()

    @Test func malformedPayloadResetsOnlyItsLink() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let directory = FileManager.default.temporaryDirectory.appending(path: "replication-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let secret = try #require(PeerSecret("sesame"))
        let (peer, events, port) = try await loop.submit { try RawPeer.start(secret, on: loop) }.get()
        var configuration = NodeConfiguration(
            node: NodeID(1), directory: directory, listen: PeerAddress(host: "127.0.0.1", port: 0),
            peers: [PeerEndpoint(node: NodeID(2), address: PeerAddress(host: "127.0.0.2", port: port))],
            secrets: [secret])
        configuration.liveness = ReplicationNodeTests.liveness
        configuration.log = LogConfiguration(segmentSize: 64 << 10, firstSegmentSize: 64 << 10)
        let logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        let openedDirectory = try OpenedDirectory(configuration: configuration, logger: logger)
        let node = try await loop.submit {
            let node = ReplicationNode(
                directory: openedDirectory, services: [QueueService.self], eventLoop: loop, logger: logger)
            try node.start()
            return NIOLoopBound(node, eventLoop: loop)
        }.get()

        var eventIterator = events.makeAsyncIterator()
        #expect(await eventIterator.next() == .up(isBootstrapped: false))
        // The node bootstraps the cluster and then resets the link, because its handshake report is out of date.
        #expect(await eventIterator.next() == .down(.closedByPeer))
        #expect(await eventIterator.next() == .up(isBootstrapped: true))
        try await loop.submit { peer.value.send(Bytes([99, 1, 2])) }.get()
        #expect(await eventIterator.next() == .down(.closedByPeer))
        #expect(await eventIterator.next() == .up(isBootstrapped: true))

        try await loop.flatSubmit { peer.value.stop() }.get()
        let close = try await loop.flatSubmit { node.value.stop().map { node.value.logCloser } }.get()
        try await NIOThreadPool.singleton.runIfActive(close)
        try await group.shutdownGracefully()
    }
}

/// Peer links without a node, on which the test sends raw payloads.
private final class RawPeer: PeerLinksDelegate {
    enum Event: Equatable, Sendable {
        case up(isBootstrapped: Bool)
        case down(PeerLinkDownReason)
    }

    private let events: AsyncStream<Event>
    private let continuation: AsyncStream<Event>.Continuation
    private let links: PeerLinks

    static func start(
        _ secret: PeerSecret, on loop: any EventLoop
    ) throws -> (peer: NIOLoopBound<RawPeer>, events: AsyncStream<Event>, port: UInt16) {
        var configuration = PeerLinkConfiguration(
            identity: PeerIdentity(
                node: NodeID(2), directoryID: DirectoryID(high: 0, low: 2), incarnation: Incarnation(1)),
            cluster: nil, listen: PeerAddress(host: "127.0.0.2", port: 0),
            peers: [PeerEndpoint(node: NodeID(1), address: PeerAddress(host: "127.0.0.1", port: 1))],
            secrets: [secret])
        configuration.liveness = ReplicationNodeTests.liveness
        configuration.features = FeatureLevel.newest.bits
        let logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        let links = PeerLinks(
            configuration: configuration, eventLoop: loop, sources: HeartbeatSources(digest: { _ in 0 }),
            logger: logger)
        let peer = RawPeer(links)
        links.delegate = peer
        return (NIOLoopBound(peer, eventLoop: loop), peer.events, try links.start())
    }

    private init(_ links: PeerLinks) {
        self.links = links
        (events, continuation) = AsyncStream.makeStream()
    }

    func send(_ payload: Bytes) {
        links.send(payload, to: NodeID(1))
        links.flush()
    }

    func stop() -> EventLoopFuture<Void> { links.shutdown() }

    func peerLinkUp(_ peer: PeerIdentity, bootstrap: Bytes) {
        continuation.yield(.up(isBootstrapped: !bootstrap.isEmpty))
    }
    func peerLinkDown(_ node: NodeID, reason: PeerLinkDownReason) { continuation.yield(.down(reason)) }
    func received(_ payload: Bytes, from node: NodeID) {}
    func livenessChanged(_ verdicts: [LivenessVerdict]) {}
}

import Logging
import NIOCore
import NIOPosix
import PeerLink
import Primitives
import Synchronization

/// A node on loopback: its peer links, their event loop and the recorded events.
struct Node {
    /// The durable frame number that the node's heartbeats report.
    final class Log: Sendable {
        let frame = Mutex<UInt64>(42)
    }

    let identity: PeerIdentity
    let log = Log()
    let recorder = Recorder()
    let loop: any EventLoop
    let links: NIOLoopBound<PeerLinks>
    let port: UInt16

    static func start(
        _ number: UInt16, incarnation: UInt32 = 1, peers: [PeerEndpoint], host: String? = nil, port: UInt16 = 0,
        secret text: String = "sesame", silence: Interval = .seconds(20), encryption: PeerEncryption? = nil,
        on group: MultiThreadedEventLoopGroup
    ) async throws -> Node {
        let identity = PeerIdentity(
            node: NodeID(number), directoryID: DirectoryID(high: 0, low: UInt64(number)),
            incarnation: Incarnation(incarnation))
        let listen = PeerAddress(host: host ?? "127.0.0.\(number)", port: port)
        var configuration = PeerLinkConfiguration(
            identity: identity, cluster: nil, listen: listen, peers: peers, secrets: [try secret(text)])
        configuration.encryption = encryption
        // The default is long, so that a loaded machine does not cause false suspicions.
        configuration.liveness.minimumFailureTimeout = silence
        configuration.liveness.maximumFailureTimeout = silence
        configuration.limits.silentLinkTimeout = silence / 2
        configuration.limits.backedUpBytes = 4 << 20
        configuration.limits.outboundBytes = 24 << 20
        return try await Node(identity, configuration, on: group.next())
    }

    private init(_ identity: PeerIdentity, _ configuration: PeerLinkConfiguration, on loop: any EventLoop) async throws
    {
        self.identity = identity
        self.loop = loop
        let recorder = recorder
        let log = log
        (links, port) = try await loop.submit {
            var logger = Logger(label: "test")
            logger.logLevel = .critical
            let sources = HeartbeatSources(digest: { UInt64($0.rawValue) + 100 }, frame: { log.frame.withLock { $0 } })
            let links = PeerLinks(configuration: configuration, eventLoop: loop, sources: sources, logger: logger)
            links.delegate = recorder
            links.bootstrap = Bytes("hello from \(identity.node)")
            let port = try links.start()
            return (NIOLoopBound(links, eventLoop: loop), port)
        }.get()
    }

    func run<R: Sendable>(_ body: @escaping @Sendable (PeerLinks) -> R) async throws -> R {
        let links = links
        return try await loop.submit { body(links.value) }.get()
    }

    func endpoint() -> PeerEndpoint {
        PeerEndpoint(
            node: identity.node, address: PeerAddress(host: "127.0.0.\(identity.node.rawValue)", port: port))
    }

    func stop() async throws {
        let links = links
        try await loop.flatSubmit { links.value.shutdown() }.get()
    }
}

/// Runs `body` with a temporary event loop group.
func withGroup(_ body: (MultiThreadedEventLoopGroup) async throws -> Void) async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
    do {
        try await body(group)
    } catch {
        try await group.shutdownGracefully()
        throw error
    }
    try await group.shutdownGracefully()
}

/// Two nodes that know of each other.
func pair(
    _ group: MultiThreadedEventLoopGroup, encryption: PeerEncryption? = nil
) async throws -> (Node, Node) {
    let second = try await Node.start(2, peers: [], encryption: encryption, on: group)
    let first = try await Node.start(1, peers: [second.endpoint()], encryption: encryption, on: group)
    let endpoint = first.endpoint()
    try await second.run { $0.add(endpoint) }
    return (first, second)
}

/// Starts node 2 for a fake peer to connect to. The node's own dials to that peer always fail.
func startNodeForFakePeer(_ group: MultiThreadedEventLoopGroup) async throws -> Node {
    let unreachablePeer = PeerEndpoint(node: NodeID(1), address: PeerAddress(host: "127.0.0.1", port: 1))
    return try await Node.start(2, peers: [unreachablePeer], on: group)
}

/// Returns the handshake parameters of a fake node 1.
func fakeParameters(incarnation: UInt32, attempt: UInt64 = 1) throws -> PeerHandshake.Parameters {
    var result = try parameters(1, nonce: UInt8(incarnation))
    result.identity.incarnation = Incarnation(incarnation)
    result.attempt = attempt
    // The node also dials the advertised address.
    result.listen = PeerAddress(host: "127.0.0.1", port: 1)
    return result
}

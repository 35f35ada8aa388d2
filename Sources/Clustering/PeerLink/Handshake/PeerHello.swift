internal import Primitives

package enum PeerConnectionKind: UInt8, Sendable {
    case data = 1
    case heartbeat = 2
    /// A worker's own data connection; see `WorkerConnections`.
    case worker = 3
}

/// The first eight bytes that the dialling side sends. They identify the peer protocol, and select the thread that
/// serves the connection before anything else is read.
package enum PeerPreamble {
    package static let size = 8
    private static let prefix: [UInt8] = Array("WARRENP".utf8)

    /// Marks the preamble's last byte as a worker thread's number instead of a connection kind.
    private static let workerBit: UInt8 = 0x80

    package static func bytes(worker: Int) -> [UInt8] { prefix + [workerBit | UInt8(worker)] }

    static func worker(in bytes: [UInt8]) -> Int { Int(bytes[size - 1] & ~workerBit) }

    package static func bytes(_ kind: PeerConnectionKind) -> [UInt8] { prefix + [kind.rawValue] }

    package static func parse(_ bytes: UnsafeRawBufferPointer) -> PeerConnectionKind? {
        guard bytes.count == size, bytes[0..<7].elementsEqual(prefix) else { return nil }
        if bytes[7] > workerBit { return .worker }
        return PeerConnectionKind(rawValue: bytes[7]).flatMap { $0 == .worker ? nil : $0 }
    }
}

/// The first frame of each side. Later versions append fields; a decoder ignores what follows the ones it knows.
struct PeerHello: Hashable, Sendable {
    static let nonceSize = 32
    static let format: UInt8 = 1
    /// The maximum length of a host name in bytes.
    static let hostLimit = 255

    var protocols: ClosedRange<UInt16>
    var kind: PeerConnectionKind
    /// On a main data connection, `PeerLinkConfiguration.layout`. On a worker's connection, that worker's number.
    var workerCode: UInt16
    var cluster: ClusterID?
    var identity: PeerIdentity
    /// The node that the sender expects at the other end.
    var to: NodeID
    var features: UInt64
    /// Counts the connections that the sender's process opened, so that a late one does not replace a newer one.
    var attempt: UInt64
    var nonce: Bytes
    /// The sender's listening address.
    var listen: PeerAddress
    /// How far the sender's data directory had advanced at startup; nil during a forced recovery.
    var positionAtStartup: StartupLogPosition?

    func encode() -> Bytes {
        var writer = ByteWriter(capacity: 128)
        writer.write(PeerHello.format)
        writer.write(protocols.lowerBound)
        writer.write(protocols.upperBound)
        writer.write(kind.rawValue)
        writer.write(workerCode)
        writer.write(UInt8(cluster == nil ? 0 : 1))
        writer.write(cluster?.high ?? 0)
        writer.write(cluster?.low ?? 0)
        writer.write(identity.node.rawValue)
        writer.write(directoryID: identity.directoryID)
        writer.write(identity.incarnation.rawValue)
        writer.write(to.rawValue)
        writer.write(features)
        writer.write(attempt)
        writer.write(nonce)
        writer.write(listen.port)
        writer.writeLengthPrefixed(listen.host)
        if let positionAtStartup {
            writer.write(positionAtStartup.incarnation.rawValue)
            writer.write(positionAtStartup.frame)
        }
        return writer.take()
    }

    init(
        protocols: ClosedRange<UInt16>, kind: PeerConnectionKind, workerCode: UInt16, cluster: ClusterID?,
        identity: PeerIdentity, to: NodeID, features: UInt64, attempt: UInt64, nonce: Bytes,
        listen: PeerAddress, positionAtStartup: StartupLogPosition? = nil
    ) {
        precondition(nonce.count == PeerHello.nonceSize)
        self.protocols = protocols
        self.kind = kind
        self.workerCode = workerCode
        self.cluster = cluster
        self.identity = identity
        self.to = to
        self.features = features
        self.attempt = attempt
        self.nonce = nonce
        self.listen = listen
        self.positionAtStartup = positionAtStartup
    }

    init(decoding bytes: Bytes) throws(DecodingFailure) {
        self = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try PeerHello(reader: &reader)
        }
    }

    private init(reader: inout ByteReader) throws(DecodingFailure) {
        guard try reader.read(UInt8.self) == PeerHello.format else { throw .invalid("hello format") }
        let lowest: UInt16 = try reader.read()
        let highest: UInt16 = try reader.read()
        guard lowest <= highest else { throw .invalid("protocol range") }
        protocols = lowest...highest
        guard let kind = PeerConnectionKind(rawValue: try reader.read()) else { throw .invalid("connection kind") }
        self.kind = kind
        workerCode = try reader.read()
        let hasCluster: UInt8 = try reader.read()
        guard hasCluster <= 1 else { throw .invalid("cluster flag") }
        let cluster = ClusterID(high: try reader.read(), low: try reader.read())
        self.cluster = hasCluster == 1 ? cluster : nil
        let node = NodeID(try reader.read())
        let directoryID = try reader.readDirectoryID()
        identity = PeerIdentity(node: node, directoryID: directoryID, incarnation: Incarnation(try reader.read()))
        to = NodeID(try reader.read())
        features = try reader.read()
        attempt = try reader.read()
        nonce = Bytes(copying: try reader.readBytes(PeerHello.nonceSize))
        let port: UInt16 = try reader.read()
        listen = PeerAddress(host: try reader.readString(limit: PeerHello.hostLimit), port: port)
        guard !reader.isAtEnd else { return }
        positionAtStartup = StartupLogPosition(incarnation: Incarnation(try reader.read()), frame: try reader.read())
    }
}

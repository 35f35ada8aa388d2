package import MQTT
package import MQTTStore
package import Primitives

/// Identifies a message that may be forwarded more than once, so that its receivers can deduplicate it. The numbers of
/// one publisher are forwarded in ascending order.
package struct MessageOrigin: Hashable, Sendable {
    let publisher: UInt64
    let number: UInt64

    package init(publisher: UInt64, number: UInt64) {
        self.publisher = publisher
        self.number = number
    }

    /// A QoS 2 message or a will that a store has recorded.
    init(store: GroupID, session: UInt64, number: UInt64) {
        var random = SeededRandom(seed: store.rawValue)
        self.init(publisher: random.next() &+ session, number: number)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(publisher: try reader.read(), number: try reader.number())
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(publisher)
        writer.put(number)
    }

    func isWill(of store: GroupID) -> Bool {
        self == MessageOrigin(store: store, session: StoredSession.wills, number: number)
    }
}

/// A record that one gateway sends to another about its MQTT clients.
package enum MeshRecord: Hashable, Sendable {
    /// Begins the sender's whole state, with which every stream starts.
    ///
    /// - Parameter hasMissed: the sender has dropped QoS 1 or 2 messages for the receiver, or has routed some before it
    ///   knew the receiver's filters.
    case stateBegins(hasMissed: Bool)
    case stateEnds
    /// The kinds of message that the sender's clients want for a filter.
    case interest(vhost: Bytes, filter: Bytes, Interest)
    /// A client has connected to the sender. Connections of that identifier with a lower stamp must close.
    case claim(vhost: Bytes, clientID: Bytes, stamp: UInt64)
    /// A client has received a SUBACK for a subscription in this version of the store's filters.
    case storeFilters(vhost: Bytes, store: GroupID, version: UInt64)
    case message(vhost: Bytes, MessageOrigin?, MQTTMessage)
    /// A will has been sent to all interested gateways, so any later copy is a duplicate.
    case forwarded(MessageOrigin)

    package func encode(into writer: inout ByteWriter) {
        func begin(_ tag: UInt8, _ vhost: Bytes) {
            writer.write(tag)
            writer.put(vhost)
        }
        switch self {
        case .stateBegins(let hasMissed): writer.write([1, hasMissed ? 1 : 0])
        case .stateEnds: writer.write(UInt8(2))
        case .interest(let vhost, let filter, let interest):
            begin(3, vhost)
            writer.put(filter)
            writer.write(interest.rawValue)
        case .claim(let vhost, let clientID, let stamp):
            begin(4, vhost)
            writer.put(clientID)
            writer.put(stamp)
        case .storeFilters(let vhost, let store, let version):
            begin(5, vhost)
            writer.put(store.rawValue)
            writer.put(version)
        case .message(let vhost, let origin, let message):
            begin(origin == nil ? 6 : 7, vhost)
            origin?.encode(into: &writer)
            writer.put(message.bytes)
        case .forwarded(let origin):
            writer.write(UInt8(8))
            origin.encode(into: &writer)
        }
    }

    package init(decoding reader: inout ByteReader, in source: Bytes) throws(DecodingFailure) {
        let tag = try reader.read(UInt8.self)
        let vhost = (3...7).contains(tag) ? try reader.readSlice(of: source, limit: 255) : Bytes()
        switch tag {
        case 1: self = .stateBegins(hasMissed: try reader.flag())
        case 2: self = .stateEnds
        case 3: self = .interest(vhost: vhost, filter: try reader.filter(), Interest(rawValue: try reader.read()))
        case 4: self = .claim(vhost: vhost, clientID: try reader.name(), stamp: try reader.number())
        case 5: self = .storeFilters(vhost: vhost, store: GroupID(try reader.number()), version: try reader.number())
        case 6, 7:
            let origin = tag == 6 ? nil : try MessageOrigin(decoding: &reader)
            self = .message(vhost: vhost, origin, try reader.message(in: source))
        case 8: self = .forwarded(try MessageOrigin(decoding: &reader))
        default: throw .invalid("MQTT mesh record")
        }
    }
}

/// The start of a payload between two gateways. The records of a batch follow it.
package struct MeshHeader: Hashable, Sendable {
    enum Kind: UInt8 {
        case acknowledgement, batch
        /// Asks whether the receiver has all batches up to `position`.
        case probe
        /// The answer to a probe if batches are missing.
        case resend
        /// Asks for a `MeshLease`. The number of `position` is the sender's clock, which the grant returns.
        case leaseRequest, leaseGrant
    }

    /// A batch of a stream.
    struct Position: Hashable, Comparable {
        var epoch: UInt64 = 0
        var number: UInt64 = 0

        static func < (a: Position, b: Position) -> Bool { (a.epoch, a.number) < (b.epoch, b.number) }
    }

    var kind: Kind
    var senderLoop: UInt16
    var senderProcess: Incarnation
    /// The number of event loops of the sender's node.
    var loops: UInt16
    var receiverLoop: UInt16
    /// The receiver's incarnation as the sender knows it; 0 if it is unknown.
    var receiverProcess: Incarnation
    /// How far the sender has processed the receiver's stream.
    var acknowledged: Position
    var position: Position

    package func encode(into writer: inout ByteWriter) {
        writer.write(kind.rawValue)
        for number in [senderLoop, loops, receiverLoop] { writer.put(number) }
        for process in [senderProcess, receiverProcess] { writer.put(process.rawValue) }
        for number in [acknowledged.epoch, acknowledged.number, position.epoch, position.number] { writer.put(number) }
    }
}

extension MeshHeader {
    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        guard let kind = Kind(rawValue: try reader.read()) else { throw .invalid("MQTT mesh frame") }
        self.kind = kind
        senderLoop = try reader.number()
        loops = try reader.number()
        receiverLoop = try reader.number()
        senderProcess = Incarnation(try reader.number())
        receiverProcess = Incarnation(try reader.number())
        acknowledged = Position(epoch: try reader.number(), number: try reader.number())
        position = Position(epoch: try reader.number(), number: try reader.number())
        guard senderLoop < loops, loops <= 1_024 else { throw .invalid("number of event loops") }
    }
}

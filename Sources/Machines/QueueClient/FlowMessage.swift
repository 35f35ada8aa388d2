public import Primitives

/// Tells a leader to pause or resume deliveries. It is not replicated, and lasts until the client's next handshake.
public struct FlowMessage: Sendable, Equatable {
    public var gateway: GatewayID
    /// The number of the client's latest handshake with the leader. The leader drops messages with another number.
    public var epoch: UInt64
    /// The sequence number, shared with the client's command messages, which lets the leader detect a lost message.
    public var number: UInt64
    public var changes: [FlowChange]

    public init(gateway: GatewayID, epoch: UInt64, number: UInt64, changes: [FlowChange]) {
        self.gateway = gateway
        self.epoch = epoch
        self.number = number
        self.changes = changes
    }
}

/// A request to pause, resume or end the deliveries to one consumer.
public struct FlowChange: Sendable, Equatable {
    /// What the leader does with a consumer's deliveries. The raw value is part of the wire format.
    public enum State: UInt8, Sendable {
        /// The leader sends the consumer's deliveries, beginning with those that it withheld.
        case flowing = 0
        /// The leader withholds the consumer's deliveries.
        case paused = 1
        /// The leader drops the deliveries that it withheld, because the consumer is gone.
        case ended = 2
    }

    public var session: UInt64
    public var consumer: UInt32
    public var state: State
    /// When deliveries resume, the leader skips those up to this number: the client has received or requeued them.
    public var received: UInt64

    public init(session: UInt64, consumer: UInt32, _ state: State, received: UInt64 = 0) {
        self.session = session
        self.consumer = consumer
        self.state = state
        self.received = received
    }
}

extension FlowMessage {
    /// Writes the epoch, the number and the count of changes as varints. Each change is the session and the consumer
    /// as varints, the state as a byte, and the received number as a varint.
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(epoch)
        writer.writeVarint(number)
        writer.writeVarint(UInt64(changes.count))
        for change in changes {
            writer.writeVarint(change.session)
            writer.writeVarint(UInt64(change.consumer))
            writer.write(change.state.rawValue)
            writer.writeVarint(change.received)
        }
    }

    init(_ gateway: GatewayID, decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.gateway = gateway
        epoch = try reader.readVarint()
        number = try reader.readVarint()
        let count = try reader.readVarint()
        guard count <= UInt64(reader.remaining) else { throw .invalid("number of flow changes") }
        changes = []
        for _ in 0..<count {
            let session = try reader.readVarint()
            guard let consumer = UInt32(exactly: try reader.readVarint()) else { throw .invalid("consumer number") }
            guard let state = FlowChange.State(rawValue: try reader.read()) else { throw .invalid("flow state") }
            changes.append(FlowChange(session: session, consumer: consumer, state, received: try reader.readVarint()))
        }
    }
}

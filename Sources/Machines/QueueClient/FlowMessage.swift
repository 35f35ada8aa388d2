public import Primitives

/// Tells a leader to pause or continue deliveries. It holds for one epoch and does not enter the log.
public struct FlowMessage: Sendable, Equatable {
    /// The sender.
    public var gateway: GatewayID
    /// The epoch of the resume that attached the gateway.
    public var epoch: UInt64
    /// The sequence number among the epoch's command and flow messages, which lets the leader detect a loss.
    public var number: UInt64
    /// The changes, in order.
    public var changes: [FlowChange]

    /// A message with all its fields.
    public init(gateway: GatewayID, epoch: UInt64, number: UInt64, changes: [FlowChange]) {
        self.gateway = gateway
        self.epoch = epoch
        self.number = number
        self.changes = changes
    }
}

/// The new state of the deliveries to one consumer.
public struct FlowChange: Sendable, Equatable {
    /// What the leader does with the deliveries. The raw value is part of the link format.
    public enum State: UInt8, Sendable {
        /// It sends them, beginning with those that it held back.
        case flowing = 0
        /// It holds them back.
        case paused = 1
        /// It drops those that it held back, because the consumer is gone.
        case ended = 2
    }

    /// The number of the consumer's session.
    public var session: UInt64
    /// The consumer's number in that session.
    public var consumer: UInt32
    /// The new state.
    public var state: State
    /// With `flowing`: the held deliveries up to this number were returned, and are not sent.
    public var received: UInt64

    /// A change with all its fields.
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

public import Primitives
import QuorumQueue

extension ClientMessage {
    private enum Tag: UInt8 {
        case commands = 1
        case resume = 2
        case status = 3
        case flow = 4
        case stream = 5
        case demand = 6
    }

    /// Writes a tag (u8), the sender (u16 node, u16 event loop) and the message's fields. Counters are varints, and
    /// byte strings have a varint length prefix.
    public func encode(into writer: inout ByteWriter) {
        switch self {
        case .commands(let message):
            writer.reserve(64 + message.batch.byteCount)
            begin(.commands, into: &writer)
            writer.writeVarint(message.epoch)
            writer.writeVarint(message.number)
            writer.writeVarint(message.batchID)
            writer.writeVarint(UInt64(message.batch.commandCount))
            writer.writeLengthPrefixed(message.batch.headers)
            writer.writeLengthPrefixed(message.batch.bodies)
        case .resume(let request):
            begin(.resume, into: &writer)
            writer.write(request.incarnation.rawValue)
            writer.writeVarint(request.epoch)
            writer.writeVarint(UInt64(request.sessions.count))
            for session in request.sessions { session.encode(into: &writer) }
        case .status(_, let requestID):
            begin(.status, into: &writer)
            writer.writeVarint(requestID)
        case .demand(_, let requestID):
            begin(.demand, into: &writer)
            writer.writeVarint(requestID)
        case .flow(let message):
            begin(.flow, into: &writer)
            message.encode(into: &writer)
        case .stream(let request):
            begin(.stream, into: &writer)
            request.encode(into: &writer)
        }
    }

    private func begin(_ tag: Tag, into writer: inout ByteWriter) {
        writer.write(tag.rawValue)
        writer.write(gateway.node.rawValue)
        writer.write(gateway.loop)
    }

    /// Decodes a message that occupies all of `bytes`. A command batch refers to that memory instead of copying it.
    /// - Parameter node: the authenticated sender. The message may name only that node's event loops and sessions.
    /// - Throws: if the message is malformed. A batch is checked by `CommandReader.validate`, without body checksums,
    ///   because the peer link has its own checksums.
    public init(decoding bytes: Bytes, from node: NodeID) throws(DecodingFailure) {
        self = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            guard let tag = Tag(rawValue: try reader.read()) else { throw .invalid("client message") }
            let gateway = GatewayID(node: NodeID(try reader.read()), loop: try reader.read())
            guard gateway.node == node else { throw .invalid("gateway's node") }
            let message: ClientMessage
            switch tag {
            case .commands:
                message = .commands(try CommandMessage(gateway, decoding: &reader, of: bytes))
            case .resume:
                message = .resume(try ResumeRequest(gateway, decoding: &reader))
            case .status:
                message = .status(gateway: gateway, requestID: try reader.readVarint())
            case .demand:
                message = .demand(gateway: gateway, requestID: try reader.readVarint())
            case .flow:
                message = .flow(try FlowMessage(gateway, decoding: &reader))
            case .stream:
                message = .stream(try StreamReplicaRequest(gateway, decoding: &reader))
            }
            guard reader.isAtEnd else { throw .invalid("client message length") }
            return message
        }
    }
}

extension CommandMessage {
    fileprivate init(_ gateway: GatewayID, decoding reader: inout ByteReader, of bytes: Bytes) throws(DecodingFailure) {
        self.gateway = gateway
        epoch = try reader.readVarint()
        number = try reader.readVarint()
        batchID = try reader.readVarint()
        let count = try reader.readVarint()
        guard count <= UInt64(EntryHeader.commandLimit) else { throw .invalid("number of commands") }
        batch = CommandBatch(
            headers: try reader.readSlice(of: bytes), bodies: try reader.readSlice(of: bytes), commandCount: Int(count))
        try CommandReader.validate(batch, origin: .gateway(gateway.node), checksums: false)
    }
}

extension ResumeRequest {
    fileprivate init(_ gateway: GatewayID, decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.gateway = gateway
        incarnation = Incarnation(try reader.read())
        epoch = try reader.readVarint()
        let count = try reader.readVarint()
        guard count <= UInt64(reader.remaining) else { throw .invalid("number of sessions") }
        sessions = []
        sessions.reserveCapacity(Int(count))
        for _ in 0..<count {
            let session = try ResumedSession(decoding: &reader)
            if let last = sessions.last, last.number >= session.number { throw .invalid("order of sessions") }
            sessions.append(session)
        }
    }
}

extension ResumedSession {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.writeVarint(number)
        writer.writeVarint(answered)
        writer.writeVarint(lastSequence)
        writer.writeVarint(UInt64(consumers.count))
        for consumer in consumers {
            writer.writeVarint(UInt64(consumer.number))
            writer.writeVarint(consumer.received)
        }
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        number = try reader.readVarint()
        answered = try reader.readVarint()
        lastSequence = try reader.readVarint()
        guard max(number, lastSequence) <= CommandLimits.number, answered <= lastSequence else {
            throw .invalid("session progress")
        }
        let count = try reader.readVarint()
        guard count <= UInt64(reader.remaining) else { throw .invalid("number of consumers") }
        consumers = []
        consumers.reserveCapacity(Int(count))
        for _ in 0..<count {
            guard let consumer = UInt32(exactly: try reader.readVarint()) else { throw .invalid("consumer number") }
            let received = try reader.readVarint()
            guard received <= CommandLimits.number else { throw .invalid("delivery number") }
            if let last = consumers.last, last.number >= consumer { throw .invalid("order of consumers") }
            consumers.append(ResumedConsumer(number: consumer, received: received))
        }
    }
}

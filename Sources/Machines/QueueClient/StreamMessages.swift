package import Primitives
package import QuorumQueue
package import StreamLog

/// A request to any replica of a stream. It needs no session, and its sender repeats it until it is answered.
public struct StreamReplicaRequest: Sendable {
    package let gateway: GatewayID
    /// The request's ID, which the replica echoes in its answer.
    package let id: UInt64
    package var request: StreamRequest

    /// - Parameter serial: a number that the sender has not used since its node started. The ID also includes the
    ///   node's start count, so that a late answer to a request from before a restart cannot match.
    package init(_ request: StreamRequest, from gateway: GatewayID, _ incarnation: Incarnation, serial: UInt64) {
        self.gateway = gateway
        self.request = request
        id = UInt64(incarnation.rawValue) << 32 &+ serial
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(id)
        request.encode(into: &writer)
    }

    init(_ gateway: GatewayID, decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.gateway = gateway
        id = try reader.read()
        request = try StreamRequest(decoding: &reader)
    }
}

public struct StreamAnswer: Sendable {
    package let id: UInt64
    package let reply: StreamReply

    package init(_ reply: StreamReply, to request: StreamReplicaRequest) {
        id = request.id
        self.reply = reply
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(id)
        reply.encode(into: &writer)
    }

    init(decoding reader: inout ByteReader, of bytes: Bytes) throws(DecodingFailure) {
        id = try reader.read()
        reply = try StreamReply(decoding: &reader, of: bytes)
    }
}

extension QueueClient {
    /// Sends a command to the stream, and returns its sequence number; 0 if the session is gone.
    @discardableResult
    package mutating func perform(_ session: SessionID, _ command: StreamCommand) -> UInt64 {
        guard let index = open(session) else { return 0 }
        let sequence = begin(index, size: StreamCommand.nameLimit)
        encoder.stream(command, isLeaderOnly: false)
        return sequence
    }
}

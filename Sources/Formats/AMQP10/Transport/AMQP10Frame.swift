package import Primitives

/// The eight bytes with which each layer of a connection begins.
package enum AMQP10ProtocolHeader: UInt8, Sendable {
    case amqp = 0
    case sasl = 3

    package static let size = 8

    package var bytes: [UInt8] { Array("AMQP".utf8) + [rawValue, 1, 0, 0] }

    /// Returns nil for any other protocol or version.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count == AMQP10ProtocolHeader.size, let header = AMQP10ProtocolHeader(rawValue: bytes[4]),
            bytes.elementsEqual(header.bytes)
        else { return nil }
        self = header
    }
}

/// One frame. A transfer's tag and payload are read in place, so it must not outlive its buffer.
package enum AMQP10Frame {
    /// An empty frame that only keeps the connection alive.
    case heartbeat
    case sasl(SASLFrame)
    case performative(Performative, channel: UInt16)
    case transfer(Transfer, payload: UnsafeRawBufferPointer, channel: UInt16)

    fileprivate enum FrameType: UInt8 { case amqp, sasl }

    package static let headerSize = 8
    /// The frame size that every peer accepts.
    package static let minimumMaximumSize = 512

    /// Returns the size of the frame at the start of `buffer`, or nil if that is not known yet. The caller can
    /// therefore refuse a large frame before it buffers any of it.
    package static func size(in buffer: UnsafeRawBufferPointer) throws(DecodingFailure) -> Int? {
        guard buffer.count >= 4 else { return nil }
        var reader = ByteReader(buffer)
        let size = Int(try reader.readBigEndian(UInt32.self))
        guard size >= headerSize else { throw .invalid("a frame is smaller than its header") }
        return size
    }

    /// - Parameter buffer: exactly one frame, as measured by `size(in:)`.
    package init(_ buffer: UnsafeRawBufferPointer) throws(DecodingFailure) {
        var reader = ByteReader(buffer)
        try reader.skip(4)
        let offset = 4 * Int(try reader.read(UInt8.self))
        guard let type = FrameType(rawValue: try reader.read()) else { throw .invalid("a frame has an unknown type") }
        let channel = try reader.readBigEndian(UInt16.self)
        guard offset >= AMQP10Frame.headerSize, offset <= buffer.count else {
            throw .invalid("a frame has an invalid data offset")
        }
        try reader.skip(offset - AMQP10Frame.headerSize)
        guard !reader.isAtEnd || type == .sasl else {
            self = .heartbeat
            return
        }
        var fields = try FieldReader(&reader)
        if type == .amqp && fields.type == .transfer {
            self = .transfer(try Transfer(&fields), payload: try reader.readBytes(reader.remaining), channel: channel)
            return
        }
        guard reader.isAtEnd else { throw .invalid("\(fields.type.name) is followed by a payload") }
        self =
            type == .sasl ? .sasl(try SASLFrame(&fields)) : .performative(try Performative(&fields), channel: channel)
    }
}

extension ByteWriter {
    package mutating func write(_ frame: AMQP10Frame) {
        let start = count
        switch frame {
        case .heartbeat: beginFrame(.amqp, channel: 0)
        case .sasl(let content):
            beginFrame(.sasl, channel: 0)
            content.write(to: &self)
        case .performative(let performative, let channel):
            beginFrame(.amqp, channel: channel)
            performative.write(to: &self)
        case .transfer(let transfer, let payload, let channel):
            beginFrame(.amqp, channel: channel)
            transfer.write(to: &self)
            write(payload)
        }
        overwrite(at: start, with: UInt32(count - start).byteSwapped)
    }

    /// Writes as much of a message as fits into one frame, and sets `more` if that is not all of it.
    ///
    /// - Returns: the rest of the payload, for a later frame. The session's window counts each frame.
    package mutating func write(
        _ transfer: Transfer, payload: UnsafeRawBufferPointer, channel: UInt16, maximumSize: Int
    ) -> UnsafeRawBufferPointer {
        let payloadInFrame = writeHead(
            of: transfer, payloadSize: payload.count, channel: channel, maximumSize: maximumSize)
        write(UnsafeRawBufferPointer(rebasing: payload[..<payloadInFrame]))
        return UnsafeRawBufferPointer(rebasing: payload[payloadInFrame...])
    }

    /// Writes a transfer frame up to its payload, and returns the number of payload bytes that the caller must append.
    package mutating func writeHead(of transfer: Transfer, payloadSize: Int, channel: UInt16, maximumSize: Int) -> Int {
        let start = count
        beginFrame(.amqp, channel: channel)
        let moreOffset = transfer.write(to: &self)
        let payloadInFrame = min(payloadSize, max(1, maximumSize - (count - start)))
        if payloadInFrame < payloadSize { overwrite(at: moreOffset, with: FormatCode.booleanTrue.rawValue) }
        overwrite(at: start, with: UInt32(count - start + payloadInFrame).byteSwapped)
        return payloadInFrame
    }

    private mutating func beginFrame(_ type: AMQP10Frame.FrameType, channel: UInt16) {
        write(UInt32(0))
        write(UInt8(AMQP10Frame.headerSize / 4))
        write(type.rawValue)
        writeBigEndian(channel)
    }
}

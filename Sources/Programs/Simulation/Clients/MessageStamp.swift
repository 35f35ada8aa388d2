import Primitives

/// The identity that a message carries in its body, from which any reader can also verify the rest of the body.
struct MessageStamp: Hashable {
    /// The message's number, unique in the simulation, from 1.
    var message: UInt64
    var publisher: UInt64
    /// Counts the publisher's messages, from 1.
    var number: UInt64

    static let size = 24

    /// Returns a body of `count` bytes, which must be at least `size`.
    func body(count: Int) -> Bytes {
        var writer = ByteWriter(capacity: count)
        writer.append(maximum: count) { pointer in
            write(to: UnsafeMutableRawBufferPointer(start: pointer, count: count))
            return count
        }
        return writer.take()
    }

    private func write(to buffer: UnsafeMutableRawBufferPointer) {
        buffer.storeBytes(of: message, toByteOffset: 0, as: UInt64.self)
        buffer.storeBytes(of: publisher, toByteOffset: 8, as: UInt64.self)
        buffer.storeBytes(of: number, toByteOffset: 16, as: UInt64.self)
        for index in MessageStamp.size..<buffer.count {
            buffer.storeBytes(
                of: UInt8(truncatingIfNeeded: message &+ UInt64(index)), toByteOffset: index, as: UInt8.self)
        }
    }
}

extension MessageStamp {
    init?(_ body: Bytes) {
        guard let stamp = body.withUnsafeBytes({ MessageStamp($0) }) else { return nil }
        self = stamp
    }

    /// Fails if the body was not produced by `write`, or was altered.
    init?(_ body: UnsafeRawBufferPointer) {
        guard body.count >= MessageStamp.size else { return nil }
        message = body.loadUnaligned(fromByteOffset: 0, as: UInt64.self)
        publisher = body.loadUnaligned(fromByteOffset: 8, as: UInt64.self)
        number = body.loadUnaligned(fromByteOffset: 16, as: UInt64.self)
        for index in MessageStamp.size..<body.count
        where body[index] != UInt8(truncatingIfNeeded: message &+ UInt64(index)) { return nil }
    }
}

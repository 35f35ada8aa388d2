import Glibc
package import Primitives

/// The header of a message body: its publisher, its sequence number, and the time from which its latency counts.
package struct MessageStamp: Hashable, Sendable {
    /// A random ID of the run, which identifies messages left over from other runs.
    package var run: UInt32
    /// The `Send.connection`.
    package var publisher: UInt32
    /// The number of the send on that connection, from 0.
    package var sequence: UInt64
    /// The scheduled or actual send time.
    package var time: Instant

    package init(run: UInt32, publisher: UInt32, sequence: UInt64, time: Instant) {
        self.run = run
        self.publisher = publisher
        self.sequence = sequence
        self.time = time
    }
}

/// The bodies of a run: a stamp with its checksum, then filler that is compared on arrival.
///
/// The filler is a part of a large pool of random bytes, so it does not compress, alone or in batches. A publisher's
/// consecutive messages take consecutive parts, which avoids a cache miss for each message.
///
/// Bytes: run 4, publisher 4, sequence 8, time 8, CRC32C of these 4, zero 4, filler; numbers little-endian. A body of
/// less than 32 bytes has the short stamp: sequence 36 bits, publisher 12, run 16, microseconds modulo 2^32 4 bytes,
/// CRC32C of these 4.
package struct MessageBody: Sendable {
    /// The size of the short stamp in bytes, which is also the smallest body size.
    package static let minimumSize = 16
    /// The size of the full stamp in bytes.
    package static let fullSize = 32
    private static let checksummedSize = 24
    private static let shortChecksummedSize = 12
    private static let pool: [UInt64] = {
        var random = SeededRandom(seed: 0x5741_5252_454E)
        return (0..<1 << 19).map { _ in random.next() }
    }()

    /// The body size in bytes.
    package let size: Int

    package var highestRun: UInt32 { isShort ? UInt32(UInt16.max) : .max }
    private var isShort: Bool { size < Self.fullSize }
    private var stampSize: Int { isShort ? Self.minimumSize : Self.fullSize }

    package init(size: Int) {
        precondition(size >= Self.minimumSize)
        self.size = size
    }

    /// Allocates a reusable buffer for `stamp(_:into:)`. The caller deallocates it.
    package func makeBuffer() -> UnsafeMutableRawBufferPointer {
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: size, alignment: 8)
        buffer.initializeMemory(as: UInt8.self, repeating: 0)
        return buffer
    }

    package func stamp(_ stamp: MessageStamp, into buffer: UnsafeMutableRawBufferPointer) {
        precondition(buffer.count == size)
        if isShort { return stampShort(stamp, into: buffer) }
        buffer.storeBytes(of: stamp.run.littleEndian, toByteOffset: 0, as: UInt32.self)
        buffer.storeBytes(of: stamp.publisher.littleEndian, toByteOffset: 4, as: UInt32.self)
        buffer.storeBytes(of: stamp.sequence.littleEndian, toByteOffset: 8, as: UInt64.self)
        buffer.storeBytes(of: stamp.time.nanoseconds.littleEndian, toByteOffset: 16, as: UInt64.self)
        let checksum = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: buffer[..<Self.checksummedSize]))
        buffer.storeBytes(of: checksum.littleEndian, toByteOffset: Self.checksummedSize, as: UInt32.self)
        fill(buffer, from: fillerPosition(of: stamp))
    }

    private func fillerPosition(of stamp: MessageStamp) -> UInt32 {
        // An odd step visits every position in the pool before it repeats one.
        UInt32(truncatingIfNeeded: stamp.sequence &* UInt64(size | 1)) &+ (stamp.run &+ stamp.publisher) &* 0x9E37_79B1
    }

    private func stampShort(_ stamp: MessageStamp, into buffer: UnsafeMutableRawBufferPointer) {
        let head = stamp.sequence << 28 | UInt64(stamp.publisher & 0xFFF) << 16 | UInt64(stamp.run & 0xFFFF)
        let time = UInt32(truncatingIfNeeded: stamp.time.nanoseconds / 1_000)
        buffer.storeBytes(of: head.littleEndian, toByteOffset: 0, as: UInt64.self)
        buffer.storeBytes(of: time.littleEndian, toByteOffset: 8, as: UInt32.self)
        let checksum = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: buffer[..<Self.shortChecksummedSize]))
        buffer.storeBytes(of: checksum.littleEndian, toByteOffset: Self.shortChecksummedSize, as: UInt32.self)
        fill(buffer, from: checksum)
    }

    /// Returns the stamp of a body, or nil if any byte differs from what was sent.
    /// - Parameter now: the current time, which must be within an hour of the stamp's time.
    package func read(_ body: UnsafeRawBufferPointer, now: @autoclosure () -> Instant = .now()) -> MessageStamp? {
        guard body.count == size else { return nil }
        if isShort { return readShort(body, now: now()) }
        let checksum = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: body[..<Self.checksummedSize]))
        guard
            UInt32(littleEndian: body.loadUnaligned(fromByteOffset: Self.checksummedSize, as: UInt32.self)) == checksum,
            body.loadUnaligned(fromByteOffset: Self.checksummedSize + 4, as: UInt32.self) == 0
        else { return nil }
        let stamp = MessageStamp(
            run: UInt32(littleEndian: body.loadUnaligned(fromByteOffset: 0, as: UInt32.self)),
            publisher: UInt32(littleEndian: body.loadUnaligned(fromByteOffset: 4, as: UInt32.self)),
            sequence: UInt64(littleEndian: body.loadUnaligned(fromByteOffset: 8, as: UInt64.self)),
            time: Instant(nanoseconds: UInt64(littleEndian: body.loadUnaligned(fromByteOffset: 16, as: UInt64.self))))
        return hasFiller(body, from: fillerPosition(of: stamp)) ? stamp : nil
    }

    private func readShort(_ body: UnsafeRawBufferPointer, now: Instant) -> MessageStamp? {
        let checksum = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: body[..<Self.shortChecksummedSize]))
        guard
            UInt32(littleEndian: body.loadUnaligned(fromByteOffset: Self.shortChecksummedSize, as: UInt32.self))
                == checksum,
            hasFiller(body, from: checksum)
        else { return nil }
        let head = UInt64(littleEndian: body.loadUnaligned(fromByteOffset: 0, as: UInt64.self))
        let time = UInt32(littleEndian: body.loadUnaligned(fromByteOffset: 8, as: UInt32.self))
        let micros = now.nanoseconds / 1_000
        let age = UInt64(UInt32(truncatingIfNeeded: micros) &- time)
        return MessageStamp(
            run: UInt32(head & 0xFFFF), publisher: UInt32(head >> 16 & 0xFFF), sequence: head >> 28,
            time: Instant(nanoseconds: (micros - min(micros, age)) * 1_000))
    }

    private func fill(_ buffer: UnsafeMutableRawBufferPointer, from position: UInt32) {
        forEachFillerPart(from: position) { offset, part in
            UnsafeMutableRawBufferPointer(rebasing: buffer[offset...]).copyMemory(from: part)
        }
    }

    private func hasFiller(_ body: UnsafeRawBufferPointer, from position: UInt32) -> Bool {
        var isEqual = true
        forEachFillerPart(from: position) { offset, part in
            guard let expected = part.baseAddress, let found = body.baseAddress else {
                isEqual = false
                return
            }
            if memcmp(expected, found + offset, part.count) != 0 { isEqual = false }
        }
        return isEqual
    }

    /// The filler has several parts if it wraps around the end of the pool.
    private func forEachFillerPart(from position: UInt32, _ use: (_ offset: Int, UnsafeRawBufferPointer) -> Void) {
        Self.pool.withUnsafeBytes { pool in
            var offset = stampSize
            var start = Int(position) % pool.count
            while offset < size {
                let count = min(size - offset, pool.count - start)
                use(offset, UnsafeRawBufferPointer(rebasing: pool[start..<start + count]))
                offset += count
                start = 0
            }
        }
    }
}

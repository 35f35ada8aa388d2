package import Primitives

/// The input buffer of a protocol whose frames are parsed whole and executed strictly in order.
///
/// Frames are parsed in the socket's buffer. Only an incomplete frame, and input that arrives while an operation is
/// pending, are copied. Both are bounded: a large frame reserves memory in the budget for large messages, and waiting
/// input counts as ``HeldInput``.
package final class SerialInput {
    /// The result of trying to execute the first buffered frame ahead of the pending operation.
    package enum Overtaking {
        case incomplete
        /// The frame has this size and was executed out of order.
        case executed(Int)
        /// The frame has this size and stays buffered, but later frames may overtake it.
        case kept(Int)
        /// No later frame may overtake this frame.
        case barrier
    }

    private let connection: GatewayConnection
    /// The channel whose publisher reserves memory for large frames; nil before the login.
    package var channel: GatewayChannel?
    private var buffer = ByteWriter()
    /// The offset in `buffer` of the first byte that is not consumed.
    private var start = 0
    /// When the pending operation began; nil if there is none.
    private var pausedSince: Instant?
    private var isParsing = false
    private var isClosed = false
    /// The bytes that are counted in the connection's `HeldInput`.
    private var heldBytes = 0
    private var hasReservation = false
    private var overtake: ((UnsafeRawBufferPointer) -> Overtaking)?
    /// The bytes from `start` on that `overtake` has kept.
    private var overtakenBytes = 0

    package init(_ connection: GatewayConnection) { self.connection = connection }

    /// Whether the adapter may execute the next frame.
    package var isReady: Bool { pausedSince == nil && !isClosed && !connection.output.isBehindOnReplies }

    package var isPaused: Bool { pausedSince != nil }

    /// Whether every complete frame has been executed. It is meaningful just after `receive`.
    package var isDrained: Bool { isReady && !isParsing }

    /// Holds further frames back until `unpause`.
    package func pause() {
        precondition(pausedSince == nil, "one operation is pending at a time")
        pausedSince = connection.gateway.now
        connection.wake()
    }

    /// Ends the pending operation. The adapter then calls `receive` without new input.
    package func unpause() {
        pausedSince = nil
        overtake = nil
    }

    /// Lets frames such as acknowledgements pass the pending operation, from the next `receive` on.
    package func allowOvertaking(_ overtake: @escaping (UnsafeRawBufferPointer) -> Overtaking) {
        self.overtake = overtake
        overtakenBytes = 0
    }

    /// Executes the frames that may overtake, and removes them so that they do not accumulate during a long operation.
    private func executeOvertakingFrames() {
        let end = start + overtakenBytes
        var offset = end
        var hasExecuted = false
        var keptFrames = ByteWriter()
        buffer.withUnsafeBytes { bytes in
            scanning: while offset < bytes.count, let overtake {
                let rest = UnsafeRawBufferPointer(rebasing: bytes[offset...])
                switch overtake(rest) {
                case .incomplete: break scanning
                case .barrier: self.overtake = nil
                case .executed(let size):
                    offset += size
                    hasExecuted = true
                case .kept(let size):
                    keptFrames.write(UnsafeRawBufferPointer(rebasing: rest[..<size]))
                    offset += size
                    overtakenBytes += size
                }
            }
        }
        guard hasExecuted else { return }
        let oldBuffer = buffer.take()
        for part in [oldBuffer[start..<end], keptFrames.take(), oldBuffer[offset..<oldBuffer.count]] {
            buffer.write(part)
        }
        start = 0
    }

    package func timeoutRefusal(now: Instant) -> Refusal? {
        pausedSince.flatMap { channel?.timeoutRefusal(since: $0, now: now) }
    }

    /// Passes the buffered input and `new` to `parse`. A call from within `parse` does nothing.
    ///
    /// - Parameter parse: executes frames while `isReady`. It returns the bytes consumed, and the largest size that
    ///   the next, incomplete frame can have.
    package func receive(
        _ new: UnsafeRawBufferPointer, _ parse: (UnsafeRawBufferPointer) -> (consumed: Int, nextSize: Int)
    ) {
        guard !isParsing && !isClosed else { return }
        isParsing = true
        var result = (consumed: 0, nextSize: 0)
        if buffer.isEmpty {
            if isReady { result = parse(new) }
            if result.consumed < new.count { buffer.write(UnsafeRawBufferPointer(rebasing: new[result.consumed...])) }
        } else {
            if !new.isEmpty { buffer.write(new) }
            if isReady { result = buffer.withUnsafeBytes { parse(UnsafeRawBufferPointer(rebasing: $0[start...])) } }
            start += result.consumed
        }
        if overtake != nil { executeOvertakingFrames() }
        isParsing = false
        guard !isClosed else {
            buffer = ByteWriter()
            return
        }
        compact()
        let waitingBytes = buffer.count - start
        setHeldBytes(isReady ? 0 : waitingBytes)
        guard isReady, waitingBytes >= LargeBodies.minSize, let channel else { return }
        hasReservation = true
        channel.publisher.reservation.reserve(received: waitingBytes, of: max(result.nextSize, waitingBytes))
    }

    /// Runs `body` on the input that has not been executed. While frames are being parsed, `body` gets no bytes.
    package func withWaitingBytes<Value>(_ body: (UnsafeRawBufferPointer) -> Value) -> Value {
        guard !isParsing && !isClosed else { return body(UnsafeRawBufferPointer(start: nil, count: 0)) }
        return buffer.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[start...])) }
    }

    /// Releases the memory reserved for a frame that is now complete. The publisher reserves it again for a message.
    package func frameIsComplete() {
        guard hasReservation else { return }
        hasReservation = false
        channel?.publisher.reservation.release()
    }

    /// Discards all input, now and in the future.
    package func close() {
        frameIsComplete()
        isClosed = true
        pausedSince = nil
        channel = nil
        overtake = nil
        setHeldBytes(0)
        if !isParsing { buffer = ByteWriter() }
    }

    /// Drops the consumed bytes once they are the larger part, so that each byte is moved a constant number of times.
    private func compact() {
        guard start > buffer.count / 2 else { return }
        var rest = ByteWriter()
        if start < buffer.count {
            buffer.withUnsafeBytes { rest.write(UnsafeRawBufferPointer(rebasing: $0[start...])) }
        }
        buffer = rest
        start = 0
    }

    private func setHeldBytes(_ count: Int) {
        guard count != heldBytes else { return }
        let change = count - heldBytes
        heldBytes = count
        connection.heldInput.add(change)
    }
}

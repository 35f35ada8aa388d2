import Primitives

/// Splits a byte stream into protocol headers and frames. Only those that span two reads are copied.
///
/// A result is valid until the next call, and no longer than the input.
struct FrameSplitter: ~Copyable {
    private var buffer = ByteWriter()

    var partialByteCount: Int { buffer.count }

    mutating func header(from input: inout UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        take(AMQP10ProtocolHeader.size, from: &input)
    }

    mutating func frame(
        from input: inout UnsafeRawBufferPointer, maximumSize: Int
    ) throws(DecodingFailure) -> UnsafeRawBufferPointer? {
        if !buffer.isEmpty || input.count < 4 { fill(to: 4, from: &input) }
        guard let size = try AMQP10Frame.size(in: buffer.isEmpty ? input : buffer.contents) else { return nil }
        guard size <= maximumSize else { throw .invalid("a frame of \(size) bytes exceeds the maximum frame size") }
        return take(size, from: &input)
    }

    private mutating func take(_ size: Int, from input: inout UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        if buffer.isEmpty && input.count >= size {
            let completeBytes = UnsafeRawBufferPointer(rebasing: input[..<size])
            input = UnsafeRawBufferPointer(rebasing: input[size...])
            return completeBytes
        }
        fill(to: size, from: &input)
        guard buffer.count == size else { return nil }
        let completeBytes = buffer.contents
        buffer.removeAll()
        return completeBytes
    }

    private mutating func fill(to size: Int, from input: inout UnsafeRawBufferPointer) {
        let copiedCount = min(input.count, max(0, size - buffer.count))
        buffer.write(UnsafeRawBufferPointer(rebasing: input[..<copiedCount]))
        input = UnsafeRawBufferPointer(rebasing: input[copiedCount...])
    }
}

extension ByteWriter {
    /// The written bytes. They stay valid until the next write, even after `removeAll`.
    fileprivate var contents: UnsafeRawBufferPointer { withUnsafeBytes { $0 } }
}

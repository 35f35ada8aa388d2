import AMQP
package import Messages
import Primitives

// Publishing for adapters that have a whole message in their input buffer.
extension Publisher {
    /// Finishes a publish that must wait. Its callback gets nil when the next message may follow, or a refusal.
    package typealias Continuation = (@escaping (Refusal?) -> Void) -> Void

    package var nextNumber: UInt64 { ledger.next }

    /// Every publish below this number has been confirmed or refused, and its answer has been taken.
    package var oldestUnconfirmed: UInt64 { ledger.oldest }

    /// Publishes a message without copying it first.
    ///
    /// - Parameters:
    ///   - exchange: at most 255 bytes, like `key`.
    ///   - properties: the encoded AMQP 0-9-1 properties.
    ///   - age: when the message arrived; nil for now.
    /// - Returns: nil if the next message may follow immediately. Otherwise the adapter must call the continuation.
    package func publishInPlace(
        _ body: UnsafeRawBufferPointer, to exchange: String, key: String, properties: UnsafeRawBufferPointer,
        format: MessageFormat = .amqp091, age: RequestArrival? = nil
    ) throws(Refusal) -> Continuation? {
        var (exchange, key) = (exchange, key)
        try exchange.withUTF8 { exchange in
            key.withUTF8 { key in
                Result { () throws(Refusal) in
                    try begin(
                        exchange: UnsafeRawBufferPointer(exchange), routingKey: UnsafeRawBufferPointer(key),
                        mandatory: false, format: format)
                }
            }
        }.get()
        try checkSize(UInt64(body.count))
        try checkSize(ofProperties: properties.count)
        try describe(try PropertyScan(checking: properties), properties, bodySize: body.count)
        guard try finish(body, age: age) else {
            let copy = Bytes(copying: body)
            return { [self] done in finishAfterMetadataSync(copy, done) }
        }
        return mustWait ? { [self] done in whenReady { done(nil) } } : nil
    }

    /// Checks that properties fit the node's largest AMQP 0-9-1 frame, so that such consumers can receive them.
    func checkSize(ofProperties size: Int) throws(Refusal) {
        // A content header also holds the class, the weight and the body's size.
        let maxSize = Int(gateway.configuration.frameMax) - 12
        guard size <= maxSize else {
            throw .invalid("message properties of \(size) bytes exceed what frame_max allows (\(maxSize))")
        }
    }
}

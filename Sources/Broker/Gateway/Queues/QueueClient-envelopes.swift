import Messages
import QueueClient
import QuorumQueue

extension QueueClient {
    /// Enqueues an envelope, whose parts are copied once.
    ///
    /// - Returns: the sequence number; 0 when the session is gone.
    @inline(__always)
    mutating func publish(
        _ session: SessionID, _ options: PublishOptions, _ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer
    ) -> UInt64 {
        var options = options
        options.headLength = UInt32(clamping: head.count)
        return head.withUnsafeBytes { head in
            publish(session, options, length: head.count + body.count) { buffer in
                buffer.copyMemory(from: head)
                guard body.count > 0 else { return }
                UnsafeMutableRawBufferPointer(rebasing: buffer[head.count...]).copyMemory(from: body)
            }
        }
    }
}

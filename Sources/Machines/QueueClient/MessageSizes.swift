import Primitives
import QuorumQueue
import StreamLog

extension ClientMessage {
    /// The approximate encoded size in bytes, so that the buffer is allocated once.
    package var sizeHint: Int {
        guard case .commands(let commands) = self else { return 512 }
        return commands.batch.headers.count + commands.batch.bodies.count + 128
    }
}

extension LeaderMessage {
    /// The approximate encoded size in bytes, so that the buffer is allocated once.
    package var sizeHint: Int {
        if case .stream(let answer) = self { return answer.reply.sizeHint }
        guard case .events(let batch) = self else { return 256 }
        var size = 64
        for event in batch.events {
            if case .deliver(_, _, _, _, let bodies) = event {
                size += bodies.bytes.count + 5 * bodies.count + 48
            } else {
                size += 32
            }
        }
        return size
    }
}

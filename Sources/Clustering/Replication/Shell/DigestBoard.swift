import Primitives
import Synchronization

/// The leadership digests that heartbeats carry. The main loop writes them, and the heartbeat thread reads them.
final class DigestBoard: Sendable {
    private let digests: Mutex<[NodeID: UInt64]>

    init() { digests = Mutex([:]) }

    func publish(_ new: [NodeID: UInt64]) { digests.withLock { $0 = new } }

    func digest(for peer: NodeID) -> UInt64 { digests.withLock { $0[peer] ?? 0 } }
}

import Primitives
import Synchronization

/// For each peer, a hash of the groups that this node leads. The main loop writes it; the heartbeat thread sends it.
final class SharedDigests: Sendable {
    private let digests: Mutex<[NodeID: UInt64]>

    init() { digests = Mutex([:]) }

    func publish(_ new: [NodeID: UInt64]) { digests.withLock { $0 = new } }

    func digest(for peer: NodeID) -> UInt64 { digests.withLock { $0[peer] ?? 0 } }
}

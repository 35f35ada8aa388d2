import Primitives

extension RaftCore {
    /// Frees the capacity of empty buffers. This does not change the core's behavior.
    package mutating func releaseBuffers() {
        for position in peers.indices where peers[position].inflight.isEmpty { peers[position].inflight.removeAll() }
        if reads.isEmpty { reads = [] }
    }
}

import Primitives

/// A state to encode or decode that is too large to be handled on the shard's event loop.
package struct SnapshotWork: Sendable {
    enum Kind: Sendable {
        case encode(any GroupState)
        case decode(Bytes, as: any GroupState.Type, at: LogIndex)
    }

    package let id: UInt64
    let kind: Kind

    /// Does the work, on any thread. It takes a few milliseconds per MiB.
    package func run() -> SnapshotWorkResult {
        switch kind {
        case .encode(let state): return SnapshotWorkResult(kind: .encoded(state.compressed()))
        case .decode(let bytes, let type, let index):
            do {
                let state = try type.init(decompressing: bytes, at: index)
                return SnapshotWorkResult(kind: .decoded(state))
            } catch {
                return SnapshotWorkResult(kind: .unreadable("\(error)"))
            }
        }
    }
}

package struct SnapshotWorkResult: Sendable {
    enum Kind: Sendable {
        /// The compressed state; nil if it is too large for a snapshot.
        case encoded(Bytes?)
        case decoded(any GroupState)
        case unreadable(String)
    }

    let kind: Kind
}

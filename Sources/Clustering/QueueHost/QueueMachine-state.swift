package import Primitives
package import QuorumQueue
package import Replication

extension QueueMachine: GroupState {
    package static var initial: QueueMachine { QueueMachine() }

    package static var tick: Proposal {
        var encoder = CommandEncoder()
        encoder.tick()
        return Proposal(encoder.take())
    }

    package init(snapshot: Bytes) throws(DecodingFailure) {
        try self.init(snapshot: snapshot, settings: QueueSettings())
    }
}

extension Proposal {
    init(_ batch: CommandBatch) {
        self.init(headers: batch.headers, bodies: batch.bodies, commandCount: batch.commandCount)
    }

    var hasOnlySettlements: Bool {
        guard bodies.isEmpty, !headers.isEmpty else { return false }
        return headers.withUnsafeBytes { buffer in
            var reader = CommandReader(buffer)
            while let command = try? reader.next() {
                switch command {
                case .session, .settle: continue
                default: return false
                }
            }
            return true
        }
    }
}

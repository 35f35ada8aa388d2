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
}

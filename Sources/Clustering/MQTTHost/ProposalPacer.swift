import MQTTStore
import Primitives

/// Delays and splits the gateways' batches, so that no log entry takes long to apply.
///
/// The size of a batch does not bound its work: one small message may go to a hundred thousand sessions.
struct ProposalPacer {
    private var waitingBatches = Ring<MQTTStoreBatch>()
    /// The estimated work of the proposed commands that may not have been applied yet.
    private var unappliedWork = 0

    var isEmpty: Bool { waitingBatches.isEmpty }

    mutating func append(_ batch: MQTTStoreBatch) { waitingBatches.append(batch) }

    /// Drops a detached gateway's waiting batches. The gateway resends them when it attaches again.
    mutating func removeBatches(of gateway: GatewayID) {
        for _ in 0..<waitingBatches.count {
            if let batch = waitingBatches.popFirst(), batch.sender?.gateway != gateway { waitingBatches.append(batch) }
        }
    }

    /// - Parameter isIdle: whether everything that has been proposed is applied now.
    mutating func noteApplied(work: Int, isIdle: Bool) { unappliedWork = isIdle ? 0 : max(0, unappliedWork - work) }

    /// Returns the next commands to propose, or nil until earlier ones have been applied.
    mutating func next(for machine: borrowing MQTTStoreMachine, limit: Int) -> MQTTStoreBatch? {
        guard unappliedWork < limit, var batch = waitingBatches.first, let gateway = batch.sender?.gateway else {
            return nil
        }
        let commands = batch.commands
        var count: UInt64 = 0
        var end: Int = 0
        do throws(DecodingFailure) {
            try commands.decode { reader throws(DecodingFailure) in
                while !reader.isAtEnd && unappliedWork < limit {
                    unappliedWork += machine.work(
                        of: try MQTTStoreCommand(decoding: &reader, in: commands), from: gateway)
                    count += 1
                    end = reader.offset
                }
            }
        } catch {
            // Propose a malformed batch as it is. The state machine counts it as malformed.
            end = commands.count
        }
        guard end < commands.count else { return waitingBatches.popFirst() }
        waitingBatches[0].commands = commands[end..<commands.count]
        waitingBatches[0].firstSequence += count
        batch.commands = commands[0..<end]
        return batch
    }
}

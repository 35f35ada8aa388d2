package import Gateway
package import Primitives
import QueueClient
package import QuorumQueue
import Topology

/// Changes single messages of a queue. The caller checks the user's permission.
package struct MessageEditor {
    package static let batchLimit = 16 * MessageEdit.idLimit

    private let gateway: GatewayLoop
    private let group: GroupID

    package init(_ gateway: GatewayLoop, queue group: GroupID) {
        self.gateway = gateway
        self.group = group
    }

    /// Applies an action to those of the messages that are in the given status.
    ///
    /// - Parameters:
    ///   - ids: distinct, and at most `batchLimit`.
    ///   - isAwaited: once it returns false, unanswered commands are withdrawn and `answer` may never be called.
    ///   - answer: gets the changed messages in order; nil if the queue is gone or the result is unknown.
    package func edit(
        _ action: MessageEdit.Action, in status: MessageStatus, ids: [MessageID], mustFit: Bool = false,
        while isAwaited: @escaping () -> Bool = { true }, _ answer: @escaping ([MessageID]?) -> Void
    ) {
        precondition(ids.count <= MessageEditor.batchLimit)
        let ids = ids.sorted()
        let edits = stride(from: 0, to: ids.count, by: MessageEdit.idLimit).map { start in
            MessageEdit(action, in: status, ids: Array(ids[start...].prefix(MessageEdit.idLimit)), mustFit: mustFit)
        }
        send(edits, while: isAwaited) { outcomes in
            guard let outcomes else { return answer(nil) }
            var changed: [MessageID] = []
            for (edit, outcome) in zip(edits, outcomes) {
                guard case .edited(let mask) = outcome else { return answer(nil) }
                for (bit, id) in edit.ids.enumerated() where (mask >> UInt64(bit)) & 1 != 0 { changed.append(id) }
            }
            answer(changed)
        }
    }

    /// Like `edit`, but answers with each edit's outcome, and with `readsFloor` the queue's `DeadLetterFloor` last.
    package func send(
        _ edits: [MessageEdit], readsFloor: Bool = false, while isAwaited: @escaping () -> Bool = { true },
        _ answer: @escaping ([Outcome]?) -> Void
    ) {
        guard !edits.isEmpty else { return answer([]) }
        guard let handle = gateway.queues.existing(group) else { return answer(nil) }
        BatchSession.run(at: handle, until: .allOutcomes, while: isAwaited) { session in
            edits.map { handle.client.edit(session, $0) } + (readsFloor ? [handle.client.readFloor(session)] : [])
        } answer: {
            answer($0.outcomes)
        }
    }

    /// Removes the waiting message with this key. Answers whether there was one, and otherwise behaves like `edit`.
    package func cancel(
        _ key: JobKey, while isAwaited: @escaping () -> Bool = { true }, _ answer: @escaping (Bool?) -> Void
    ) {
        guard let handle = gateway.queues.existing(group) else { return answer(nil) }
        let done = { (outcome: Outcome?) in
            if case .edited(let mask)? = outcome { answer(mask != 0) } else { answer(nil) }
        }
        handle.ask(while: isAwaited, { $0.cancelJob($1, key) }, done)
    }
}

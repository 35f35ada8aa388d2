package import Primitives
import QueueClient
package import QuorumQueue
import Topology

/// Changes single messages of a queue. The caller checks the user's permission and the feature `single_messages`.
package struct MessageEditor {
    /// The most messages in one call.
    package static let batchLimit = 16 * MessageEdit.idLimit

    private let broker: GatewayLoop
    private let group: GroupID

    package init(_ broker: GatewayLoop, queue group: GroupID) {
        self.broker = broker
        self.group = group
    }

    /// Applies an action to those of the messages that have the status.
    ///
    /// - Parameters:
    ///   - ids: strictly ascending, and at most `batchLimit`.
    ///   - isAwaited: once it returns false, unanswered commands are withdrawn and `answer` may never be called.
    ///   - answer: gets the changed messages in order; nil if the queue is gone or the result is unknown.
    package func edit(
        _ action: MessageEdit.Action, in status: MessageStatus, ids: [MessageID], mustFit: Bool = false,
        while isAwaited: @escaping () -> Bool = { true }, _ answer: @escaping ([MessageID]?) -> Void
    ) {
        precondition(ids.count <= MessageEditor.batchLimit)
        guard !ids.isEmpty else { return answer([]) }
        guard let handle = broker.existing(group) else { return answer(nil) }
        let mustFit = mustFit && broker.node.topology.isEnabled(.fittingInsertions)
        let edits = stride(from: 0, to: ids.count, by: MessageEdit.idLimit).map { start in
            MessageEdit(action, in: status, ids: Array(ids[start...].prefix(MessageEdit.idLimit)), mustFit: mustFit)
        }
        handle.open { EditSession(handle, $0, answer) }.send(edits, while: isAwaited)
    }

    /// Removes the waiting message with this key. Answers whether there was one, and otherwise behaves like `edit`.
    package func cancel(
        _ key: JobKey, while isAwaited: @escaping () -> Bool = { true }, _ answer: @escaping (Bool?) -> Void
    ) {
        guard let handle = broker.existing(group) else { return answer(nil) }
        let done = { (outcome: Outcome?) in
            if case .edited(let mask)? = outcome { answer(mask != 0) } else { answer(nil) }
        }
        OneShotCommand.run(at: handle, while: isAwaited, { $0.cancelJob($1, key) }, done)
    }
}

/// A session that sends the commands of one edit and collects their outcomes.
private final class EditSession: QueueSessionDelegate {
    private let handle: QueueHandle
    private let session: SessionID
    /// The messages of each unanswered command, by its sequence number.
    private var unanswered: [UInt64: [MessageID]] = [:]
    private var changed: [MessageID] = []
    private let answer: ([MessageID]?) -> Void

    init(_ handle: QueueHandle, _ session: SessionID, _ answer: @escaping ([MessageID]?) -> Void) {
        self.handle = handle
        self.session = session
        self.answer = answer
    }

    func send(_ edits: [MessageEdit], while isAwaited: @escaping () -> Bool) {
        for edit in edits {
            let sequence = handle.client.edit(session, edit)
            guard sequence != 0 else { return finish(nil) }
            unanswered[sequence] = edit.ids
            handle.limit(sequence, of: session, while: isAwaited) { [handle, session] in handle.close(session) }
        }
    }

    private func finish(_ result: [MessageID]?) {
        handle.close(session)
        answer(result)
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) {
        guard let ids = unanswered.removeValue(forKey: sequence) else { return }
        guard case .edited(let mask) = outcome else { return finish(nil) }
        for (bit, id) in ids.enumerated() where (mask >> UInt64(bit)) & 1 != 0 { changed.append(id) }
        if unanswered.isEmpty { finish(changed.sorted()) }
    }

    func ended(_ end: SessionEnd) { answer(nil) }
}

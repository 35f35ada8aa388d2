import AMQP10
import Gateway
import Primitives

/// The local transactions of a connection (part 4 of the specification).
///
/// Every session that names a transaction is one of its participants. A discharge waits until they have executed the
/// frames that came before it, and a commit then pauses all of them. Other sessions continue.
final class ConnectionTransactions {
    typealias Answer = (AMQP10Error?) -> Void

    private final class OpenTransaction {
        let id: Bytes
        let coordinator: AMQP10Link
        /// In the order in which they joined, without those that have ended.
        var participants: [Session] = []
        /// Why the transaction can only be rolled back.
        var failure: String?
        /// Set when the transaction is discharged.
        var discharge: (commits: Bool, answer: Answer)?
        var isCommitting = false

        init(_ id: Bytes, coordinator: AMQP10Link) {
            self.id = id
            self.coordinator = coordinator
        }
    }

    static let unknownIDError = AMQP10Error(.unknownTransaction, "this connection has no such transaction")

    private var openTransactions: [Bytes: OpenTransaction] = [:]
    private var declaredCount: UInt64 = 0
    /// The transactions whose discharge waits for a participant, oldest first.
    private var waitingDischarges: [OpenTransaction] = []
    private var isResuming = false

    func end() {
        openTransactions = [:]
        waitingDischarges = []
    }

    private func sortedTransactions(where isIncluded: (OpenTransaction) -> Bool) -> [OpenTransaction] {
        openTransactions.values.filter(isIncluded).sorted { $0.id.precedes($1.id) }
    }

    // MARK: Open transactions

    func declare(by coordinator: AMQP10Link) throws(AMQP10Error) -> Bytes {
        declaredCount += 1
        let id = Bytes("\(declaredCount)")
        // The coordinator's channel counts the transaction towards its limit, even if it gets no steps.
        do { try coordinator.session.channel.namedTransactions.begin(id) } catch {
            throw AMQP10Error(.resourceLimitExceeded, error.text)
        }
        openTransactions[id] = OpenTransaction(id, coordinator: coordinator)
        return id
    }

    func acceptsSteps(_ id: Bytes) -> Bool { openTransactions[id]?.isCommitting == false }

    func hasFinished(_ id: Bytes) -> Bool {
        UInt64(String(decoding: id)).map { $0 <= declaredCount && !acceptsSteps(id) } ?? false
    }

    /// Adds a participant, and returns false if the transaction accepts no more steps.
    func add(_ session: Session, to id: Bytes) -> Bool {
        guard acceptsSteps(id) else { return false }
        openTransactions[id]?.participants.append(session)
        return true
    }

    /// Marks an open transaction as failed, so that a commit rolls it back.
    func fail(_ id: Bytes, because reason: String) {
        if let transaction = openTransactions[id], transaction.failure == nil { transaction.failure = reason }
    }

    /// Fails the transaction of a frame that has no effect, if the frame names one.
    func noteDiscarded(_ frame: AMQP10Frame) {
        if let id = frame.transactionID { fail(id, because: "a link or a session of the transaction has failed") }
    }

    // MARK: Discharging

    /// Commits a transaction or rolls it back, for a frame that `session` is executing.
    func discharge(_ id: Bytes, commits: Bool, in session: Session, _ answer: @escaping Answer) throws(AMQP10Error) {
        guard let transaction = openTransactions[id], transaction.discharge == nil else {
            throw ConnectionTransactions.unknownIDError
        }
        transaction.discharge = (commits, answer)
        schedule(transaction, from: session)
    }

    /// Rolls back the transactions that a detached link has declared and not discharged.
    func rollBackAll(of coordinator: AMQP10Link) {
        let abandoned = sortedTransactions { $0.coordinator === coordinator && $0.discharge == nil }
        for transaction in abandoned { transaction.discharge = (false, { _ in }) }
        for transaction in abandoned { schedule(transaction, from: coordinator.session) }
    }

    /// The deferred frames of `session` itself came after the discharge, so they are not waited for.
    private func schedule(_ transaction: OpenTransaction, from session: Session) {
        let isReady = transaction.participants.allSatisfy { $0 === session ? !$0.isPaused : !$0.isBusy }
        if isReady { start(transaction) } else { waitingDischarges.append(transaction) }
    }

    /// Starts the discharges whose participants have become idle.
    func resume() {
        guard !isResuming else { return }
        isResuming = true
        while let index = waitingDischarges.firstIndex(where: { !$0.participants.contains(where: \.isBusy) }) {
            start(waitingDischarges.remove(at: index))
        }
        isResuming = false
    }

    private func start(_ transaction: OpenTransaction) {
        let id = transaction.id
        let sessions = transaction.participants
        guard transaction.discharge?.commits == true else { return finish(transaction, hasCommitted: false, nil) }
        if sessions.contains(where: { $0.transactions.lacksMessage(of: id) }) {
            fail(id, because: "a message of the transaction was refused or is incomplete")
        }
        if let failure = transaction.failure {
            return finish(transaction, hasCommitted: false, AMQP10Error(.transactionRollback, failure))
        }
        guard !sessions.isEmpty else { return finish(transaction, hasCommitted: true, nil) }
        transaction.isCommitting = true
        for session in sessions { session.pause() }
        var unconfirmedSessions = sessions.count
        for session in sessions {
            session.publishing.whenConfirmed { [self] in
                unconfirmedSessions -= 1
                if unconfirmedSessions == 0 { commit(transaction) }
            }
        }
    }

    private func commit(_ transaction: OpenTransaction) {
        let sessions = transaction.participants
        NamedTransactions.commit(transaction.id, in: sessions.map(\.channel.namedTransactions)) { [self] result in
            guard !sessions.contains(where: \.hasEnded) else { return }
            switch result {
            case .success: finish(transaction, hasCommitted: true, nil)
            case .failure(let refusal):
                finish(transaction, hasCommitted: false, ConnectionTransactions.error(for: refusal))
            }
            for session in sessions { session.unpause() }
        }
    }

    private func finish(_ transaction: OpenTransaction, hasCommitted: Bool, _ error: AMQP10Error?) {
        let id = transaction.id
        openTransactions[id] = nil
        for session in transaction.participants {
            if hasCommitted { session.transactions.didCommit(id) } else { session.transactions.rollBack(id) }
        }
        transaction.coordinator.session.channel.namedTransactions.abort(id)
        transaction.discharge?.answer(error)
    }

    private static func error(for refusal: Refusal) -> AMQP10Error {
        switch refusal {
        case Transaction.partialCommit:
            AMQP10Error(
                .preconditionFailed,
                "\(refusal.text): a queue refused a message or was deleted, and other messages may have been stored")
        case Transaction.uncertainCommit: AMQP10Error(.preconditionFailed, refusal.text)
        default: AMQP10Error(.transactionRollback, refusal.text)
        }
    }

    // MARK: The end of a session

    /// The session's steps have ended with it, so its transactions cannot commit. Call `resume` afterwards.
    func sessionEnded(_ session: Session) {
        var interrupted: OpenTransaction?
        for transaction in sortedTransactions(where: { _ in true }) {
            if transaction.participants.contains(where: { $0 === session }) {
                transaction.participants.removeAll { $0 === session }
                fail(transaction.id, because: "a session of the transaction has ended")
                if transaction.isCommitting { interrupted = transaction }
            }
            if transaction.coordinator.session === session && transaction.discharge == nil {
                transaction.discharge = (false, { _ in })
                waitingDischarges.append(transaction)
            }
        }
        if let interrupted { interrupt(interrupted) }
    }

    /// Ends the other sessions too, which requeues their deliveries, because a partial commit cannot be undone.
    private func interrupt(_ transaction: OpenTransaction) {
        let reason = "a session of the transaction ended during the commit, which may have taken effect in part"
        openTransactions[transaction.id] = nil
        transaction.coordinator.session.channel.namedTransactions.abort(transaction.id)
        transaction.discharge?.answer(AMQP10Error(.internalError, reason))
        for session in transaction.participants { session.fail(.unavailable(reason)) }
    }
}

extension AMQP10Frame {
    var transactionID: Bytes? {
        switch self {
        case .transfer(let transfer, _, _): if case .transactional(let id, _)? = transfer.state { id } else { nil }
        case .performative(.disposition(let disposition), _) where disposition.role == .receiver:
            if case .transactional(let id, _?)? = disposition.state { id } else { nil }
        default: nil
        }
    }
}

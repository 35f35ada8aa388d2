import AMQP
import Gateway

extension ClientChannel {
    func txSelect() throws(AMQPError) {
        guard publisher.mode != .confirming else {
            throw AMQPError(.preconditionFailed, "cannot switch from confirm to tx mode", method: TxSelect.id)
        }
        gatewayChannel.beginTransactions()
        send(.txSelectOk(TxSelectOk()))
    }

    private func openTransaction(_ method: MethodID) throws(AMQPError) -> Transaction {
        guard let transaction = gatewayChannel.transaction else {
            throw AMQPError(.preconditionFailed, "channel is not transactional", method: method)
        }
        return transaction
    }

    func txRollback() throws(AMQPError) {
        try openTransaction(TxRollback.id).rollBack()
        send(.txRollbackOk(TxRollbackOk()))
    }

    func txCommit() throws(AMQPError) {
        let transaction = try openTransaction(TxCommit.id)
        let token = begin(TxCommit.id)
        transaction.commit { [self] refusal in
            finish(token) { () throws(AMQPError) in
                if let refusal { throw AMQPError(refusal, method: TxCommit.id) }
                self.send(.txCommitOk(TxCommitOk()))
            }
        }
    }
}

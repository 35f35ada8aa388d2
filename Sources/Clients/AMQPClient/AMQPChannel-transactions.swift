import AMQP

// What is published, acked and given back between two commits happens together or not at all.
extension AMQPChannel {
    /// Everything from here on belongs to a transaction.
    ///
    /// - Throws: any `ClientError`; `invalid` on a channel that recovers, where half a transaction could be committed.
    public func txSelect() async throws(ClientError) {
        guard owner == nil else { throw .invalid("a recovering channel does not support transactions") }
        _ = try await call(.txSelect(TxSelect()), expecting: TxSelectOk.id)
    }

    /// Makes the transaction happen; the next one begins.
    ///
    /// - Throws: any `ClientError`.
    public func txCommit() async throws(ClientError) {
        _ = try await call(.txCommit(TxCommit()), expecting: TxCommitOk.id)
    }

    /// Gives the transaction up: what it acked is unacknowledged as before.
    ///
    /// - Throws: any `ClientError`.
    public func txRollback() async throws(ClientError) {
        _ = try await call(.txRollback(TxRollback()), expecting: TxRollbackOk.id)
    }
}

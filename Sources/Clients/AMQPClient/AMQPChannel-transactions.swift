import AMQP

// The publishes, acks and rejections between two commits take effect together or not at all.
extension AMQPChannel {
    /// Puts the channel into transaction mode.
    ///
    /// - Throws: any `ClientError`; `invalid` on a recovering channel, where half a transaction could be committed.
    public func txSelect() async throws(ClientError) {
        guard owner == nil else { throw .invalid("a recovering channel does not support transactions") }
        _ = try await call(.txSelect(TxSelect()), expecting: TxSelectOk.id)
    }

    /// Commits the current transaction and begins the next.
    ///
    /// - Throws: any `ClientError`.
    public func txCommit() async throws(ClientError) {
        _ = try await call(.txCommit(TxCommit()), expecting: TxCommitOk.id)
    }

    /// Rolls the current transaction back. The messages that it acked become unacknowledged again.
    ///
    /// - Throws: any `ClientError`.
    public func txRollback() async throws(ClientError) {
        _ = try await call(.txRollback(TxRollback()), expecting: TxRollbackOk.id)
    }
}

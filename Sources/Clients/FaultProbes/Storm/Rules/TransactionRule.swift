/// A transaction atomically publishes messages to a second queue and acknowledges them in the first. An unanswered
/// commit may have been applied, or be applied later. Its messages are then moved again and marked as repeated, and the
/// first copies may arrive out of order.
package struct TransactionRule: StormRule {
    package init() {}

    package func repeatsAfterAck(redelivered: Bool) -> Bool { redelivered }
}

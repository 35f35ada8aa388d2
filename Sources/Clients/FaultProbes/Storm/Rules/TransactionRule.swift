/// Messages are carried to another queue: what is published there and acked here is so together, or not at all. A
/// commit that was not answered may have happened, or may happen later: then the message goes again and says so, and
/// the first copy may come behind others.
package struct TransactionRule: StormRule {
    package init() {}

    package func repeatsAfterAck(redelivered: Bool) -> Bool { redelivered }
}

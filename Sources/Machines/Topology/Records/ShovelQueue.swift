/// The queue in which a shovel collects the messages of an exchange.
package enum ShovelQueue {
    package static let prefix = "shovel: "
    /// The `x-expires` with which releases up to 0.5.0 declare that queue. A queue's arguments cannot change, and are
    /// compared when it is declared again, so such a queue keeps the argument. Warren does not apply it.
    package static let formerExpiry: Int64 = 24 * 3_600_000

    package static func isFormerExpiry(_ milliseconds: Int64?, of queue: String) -> Bool {
        milliseconds == formerExpiry && queue.utf8.starts(with: prefix.utf8)
    }
}

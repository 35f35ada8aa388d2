import AMQP
import Gateway
import Logging
import Primitives
import QuorumQueue
import Topology

/// Deliveries that are not acknowledged in time go back to their queue, and their consumer ends.
///
/// It is judged here, where the deliveries are written: twice a second a channel looks at its oldest ones.
extension ClientChannel {
    /// Milliseconds that a consumer has for each delivery: its own argument, else that of the queue or its policy, else
    /// the node's setting; nil for ever.
    func acknowledgementTimeout(_ record: QueueRecord, own: UInt64? = nil) -> UInt64? {
        if let own { return own == 0 ? nil : own }
        if case .int(let milliseconds)? = topology.effectiveArguments(of: record)["consumer-timeout"], milliseconds >= 0
        {
            return milliseconds == 0 ? nil : UInt64(milliseconds)
        }
        let milliseconds = broker.configuration.consumerTimeout.nanoseconds / 1_000_000
        return milliseconds == 0 ? nil : milliseconds
    }

    /// Gives back what waits too long for its acknowledgement.
    func expireDeliveries() {
        guard unacked.count > 0, let least = sources.lazy.compactMap({ $0?.timeout }).min() else { return }
        var overdue: [AcknowledgedRun] = []
        unacked.expire(now: broker.deliveryTime, least: UInt32(clamping: least / BrokerLoop.deliveryTimeUnit)) {
            [sources] slot, age in
            guard let timeout = sources[Int(slot)]?.timeout else { return false }
            return UInt64(age) * BrokerLoop.deliveryTimeUnit >= timeout
        } _: { slot, number in
            if let last = overdue.last, last.slot == slot, last.numbers.upperBound + 1 == number {
                overdue[overdue.count - 1].numbers = last.numbers.lowerBound...number
            } else {
                overdue.append(AcknowledgedRun(slot: slot, numbers: number...number))
            }
        }
        let late = Set(overdue.map(\.slot)).sorted().compactMap { sources[Int($0)] }
        for run in overdue { settle(run, .requeue(.unused)) }
        for source in late where !isClosing && !hasEnded { timedOut(source) }
    }

    private func timedOut(_ source: DeliverySource) {
        broker.logger.warning(
            "a delivery was not acknowledged in time",
            metadata: [
                "connection": "\(connection.endpoints.name)", "channel": "\(number)", "queue": "\(source.queue)",
                "consumer": "\(source.tag)", "timeout": "\(source.timeout ?? 0) ms",
            ])
        guard source.state == .active && connection.capabilities.consumerCancelNotify else {
            return fail(
                AMQPError(
                    .preconditionFailed,
                    "delivery acknowledgement on channel \(number) timed out. Timeout value used: "
                        + "\(source.timeout ?? 0) ms. This timeout value can be configured, see consumers doc guide "
                        + "to learn more"))
        }
        cancel(source)
    }

    /// Ends a consumer and tells the client.
    func cancel(_ source: DeliverySource) {
        end(source)
        guard connection.capabilities.consumerCancelNotify else { return }
        send(.basicCancel(BasicCancel(consumerTag: source.tag, noWait: true)))
    }
}

extension BrokerLoop {
    /// Milliseconds.
    fileprivate static let deliveryTimeUnit: UInt64 = 100

    /// The time of the last tick for deliveries, which are many, in units of `deliveryTimeUnit`. It wraps around after
    /// years.
    var deliveryTime: UInt32 { UInt32(truncatingIfNeeded: now.nanoseconds / (BrokerLoop.deliveryTimeUnit * 1_000_000)) }
}

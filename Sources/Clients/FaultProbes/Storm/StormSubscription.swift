package import Bench
import Primitives

/// The deliveries and acknowledgements of one subscription, in order.
///
/// AMQP does not confirm acks, but the prefetch limit reveals them. With prefetch p, a delivery proves that the broker
/// has processed the acks and nacks of all but the last p deliveries. The acked ones must not be redelivered.
package struct StormSubscription: Sendable {
    private enum Answer { case none, acknowledged, returned }

    private let prefetch: Int
    private var window = Ring<(send: Send?, answer: Answer)>()
    private var firstTag: UInt64 = 1
    /// The unsettled sends that deliveries beyond the prefetch have pushed out of `window`, by delivery tag.
    private var beyondWindow: [UInt64: Send] = [:]
    package private(set) var prefetchOverruns: UInt64 = 0

    /// The subscription must have its own channel, and must settle deliveries in order.
    package init(prefetch: UInt16) { self.prefetch = Int(prefetch) }

    /// Records a delivery. Returns the earlier send whose ack it proves to be processed, if any.
    package mutating func deliver(_ send: Send?) -> Send? {
        window.append((send, .none))
        guard window.count > prefetch, let oldest = window.popFirst() else { return nil }
        firstTag += 1
        switch oldest.answer {
        case .acknowledged: return oldest.send
        case .returned: return nil
        case .none:
            prefetchOverruns += 1
            beyondWindow[firstTag - 1] = oldest.send
            return nil
        }
    }

    package mutating func acknowledge(_ tag: UInt64) -> Send? { answer(tag, .acknowledged) }

    package mutating func requeue(_ tag: UInt64) { _ = answer(tag, .returned) }

    private mutating func answer(_ tag: UInt64, _ answer: Answer) -> Send? {
        guard tag >= firstTag else { return beyondWindow.removeValue(forKey: tag) }
        guard tag - firstTag < UInt64(window.count) else { return nil }
        let index = Int(tag - firstTag)
        guard case .none = window[index].answer else { return nil }
        window[index].answer = answer
        return window[index].send
    }

    /// Call after a clean close without an active fault, which proves all acks processed. Returns their sends.
    package mutating func close() -> [Send] {
        defer { window.removeAll() }
        return window.compactMap { if case .acknowledged = $0.answer { $0.send } else { nil } }
    }
}

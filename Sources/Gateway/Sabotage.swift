import Primitives
import QueueClient
import QuorumQueue

/// Makes a broker lie once, so that a test can show that whoever checks the product notices: `test.sabotage`.
///
/// Off unless configured; a delivery then costs one comparison.
package enum SabotageKind: String, Sendable, CaseIterable {
    /// A message is settled without being delivered.
    case drop
    /// A message is delivered twice, both times as if for the first time.
    case duplicate
    /// Two consecutive messages change places.
    case swap
}

/// The lie, told once, some hundred deliveries after the start.
final class Sabotage {
    private static let patience = 300

    private let kind: SabotageKind
    private var seen = 0
    private var held: (consumer: UInt32, number: UInt64, body: Bytes)?

    init(_ kind: SabotageKind) { self.kind = kind }

    /// Hands a message to a consumer, or lies.
    func deliver(
        _ body: Bytes, _ number: UInt64, _ history: MessageHistory, to source: any QueueConsumer, _ consumer: UInt32,
        at session: QueueSession
    ) {
        func deliver() { source.deliver(firstNumber: number, history, MessageBodies(body)) }
        seen += 1
        if let held, held.consumer == consumer {
            self.held = nil
            deliver()
            return source.deliver(firstNumber: held.number, MessageHistory(), MessageBodies(held.body))
        }
        guard seen == Sabotage.patience else { return deliver() }
        switch kind {
        case .drop: session.settle(consumer, number...number)
        case .duplicate: for _ in 0..<2 { deliver() }
        case .swap: held = (consumer, number, body)
        }
    }
}

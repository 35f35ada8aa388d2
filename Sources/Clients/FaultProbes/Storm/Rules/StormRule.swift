package import Bench
package import Primitives

package struct StormDelivery: Sendable {
    package var send: Send
    package var consumer: Int
    package var redelivered: Bool
    package var time: Instant

    package init(_ send: Send, consumer: Int, redelivered: Bool = false, time: Instant = .zero) {
        self.send = send
        self.consumer = consumer
        self.redelivered = redelivered
        self.time = time
    }
}

/// A message received from the dead-letter queue.
package struct StormDeadLetter: Sendable {
    package var send: Send
    package var reason: String
    package var age: Interval

    package init(_ send: Send, reason: String, age: Interval = .zero) {
        self.send = send
        self.reason = reason
        self.age = age
    }
}

/// Checks the guarantee of a queue argument against the clients' observations. Methods return a description of the
/// violation, or nil if there is none.
package protocol StormRule: Sendable {
    /// Whether an acknowledged message may be delivered again with this value of the flag.
    func repeatsAfterAck(redelivered: Bool) -> Bool
    mutating func deliver(_ delivery: StormDelivery) -> String?
    /// Called when a message is acknowledged for the first time.
    mutating func acknowledge(_ send: Send)
    mutating func recordDeadLetter(_ deadLetter: StormDeadLetter) -> String?
    /// Checks a sampled count of ready messages.
    mutating func measure(_ length: UInt64) -> String?
    mutating func lost(consumer: Int)
    /// Called when publishing has stopped, everything is confirmed, and one consumer starts to drain the queue.
    mutating func beginDrain(at now: Instant)
    /// Runs the final checks. `time` is the duration of the storm.
    mutating func judge(after time: Interval) -> String?
}

extension StormRule {
    package func repeatsAfterAck(redelivered: Bool) -> Bool { false }
    package mutating func deliver(_ delivery: StormDelivery) -> String? { nil }
    package mutating func acknowledge(_ send: Send) {}
    package mutating func recordDeadLetter(_ deadLetter: StormDeadLetter) -> String? {
        "dead-lettered as \(deadLetter.reason) by a queue that should not dead-letter"
    }
    package mutating func measure(_ length: UInt64) -> String? { nil }
    package mutating func lost(consumer: Int) {}
    package mutating func beginDrain(at now: Instant) {}
    package mutating func judge(after time: Interval) -> String? { nil }
}

/// A queue without arguments, which must not dead-letter any message.
package struct PlainRule: StormRule { package init() {} }

package import Primitives

/// A message that a consumer was given.
package struct StormDelivery: Sendable {
    package var send: StormLedger.Send
    package var consumer: Int
    package var redelivered: Bool

    package init(_ send: StormLedger.Send, consumer: Int, redelivered: Bool = false) {
        self.send = send
        self.consumer = consumer
        self.redelivered = redelivered
    }
}

/// A message that its queue was done with, as it arrived where dead letters go.
package struct StormLetter: Sendable {
    package var send: StormLedger.Send
    /// As `x-death` has it.
    package var reason: String
    /// Since it was sent.
    package var age: Interval

    package init(_ send: StormLedger.Send, reason: String, age: Interval = .zero) {
        self.send = send
        self.reason = reason
        self.age = age
    }
}

/// What a queue promises because of one of its arguments, held against what its clients saw. Each method returns what
/// is wrong with what it is told, nil when that is as it should be.
package protocol StormRule: Sendable {
    /// Whether what was acked may come once more, if it says that it may have come before or if it does not.
    func repeatsAfterAck(redelivered: Bool) -> Bool
    /// A consumer was given a message.
    mutating func deliver(_ delivery: StormDelivery) -> String?
    /// A message came as a dead letter.
    mutating func noteDeadLetter(_ letter: StormLetter) -> String?
    /// The queue was said to have so many messages that wait.
    mutating func measure(_ length: UInt64) -> String?
    /// A consumer has lost its connection.
    mutating func lost(consumer: Int)
    /// Nothing is published any more, all is confirmed, and one consumer takes what is there.
    mutating func beginDrain()
    /// All is over.
    ///
    /// - Parameter time: how long it took.
    mutating func judge(after time: Interval) -> String?
}

extension StormRule {
    package func repeatsAfterAck(redelivered: Bool) -> Bool { false }
    package mutating func deliver(_ delivery: StormDelivery) -> String? { nil }
    package mutating func noteDeadLetter(_ letter: StormLetter) -> String? {
        "dead-lettered as \(letter.reason) by a queue that should not dead-letter"
    }
    package mutating func measure(_ length: UInt64) -> String? { nil }
    package mutating func lost(consumer: Int) {}
    package mutating func beginDrain() {}
    package mutating func judge(after time: Interval) -> String? { nil }
}

/// A queue without arguments: nothing in it dies.
package struct PlainRule: StormRule { package init() {} }

/// The number of ready messages stays within the limit. Without `returnable` the oldest are dead-lettered; with it, new
/// messages are rejected.
package struct LengthRule: StormRule {
    private let limit: UInt64
    private let returnable: UInt64?

    /// - Parameter returnable: the number of messages that consumers may requeue to a full queue.
    package init(limit: UInt64, returnable: UInt64? = nil) {
        self.limit = limit
        self.returnable = returnable
    }

    package mutating func recordDeadLetter(_ deadLetter: StormDeadLetter) -> String? {
        if returnable != nil { return "dead-lettered as \(deadLetter.reason) by a reject-publish queue" }
        return deadLetter.reason == "maxlen" ? nil : "dead-lettered as \(deadLetter.reason) instead of maxlen"
    }

    package mutating func measure(_ length: UInt64) -> String? {
        let maxLength = limit + (returnable ?? 0)
        return length > maxLength ? "\(length) messages are ready, but at most \(maxLength) are allowed" : nil
    }
}

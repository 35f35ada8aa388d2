import Primitives

/// Stops the deliveries of several subscriptions with credit together, while their adapter cannot send any.
package final class DeliveryGate {
    package private(set) var isOpen = true
    /// The subscriptions to resume when the gate opens, in order.
    private var stalledCredits = Ring<Credit>()

    package init() {}

    package func close() { isOpen = false }

    /// Resumes the subscriptions in order, until the gate is closed again.
    package func open() {
        isOpen = true
        while isOpen, let credit = stalledCredits.popFirst() {
            credit.isStalled = false
            credit.resume()
        }
    }

    func resumeWhenOpen(_ credit: Credit) {
        guard !credit.isStalled else { return }
        credit.isStalled = true
        stalledCredits.append(credit)
    }

    func remove(_ credit: Credit) {
        guard credit.isStalled else { return }
        for _ in 0..<stalledCredits.count {
            if let other = stalledCredits.popFirst(), other !== credit { stalledCredits.append(other) }
        }
    }
}

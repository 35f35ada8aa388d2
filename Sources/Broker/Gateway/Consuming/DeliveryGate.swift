import Primitives

/// Stops the deliveries of several subscriptions with credit together, while their adapter cannot send any.
package final class DeliveryGate {
    package private(set) var isOpen = true
    /// The subscriptions that have something to do once the gate opens, in the order in which they continue.
    private var stalled = Ring<Credit>()

    package init() {}

    package func close() { isOpen = false }

    /// Lets the subscriptions continue in turn, until the gate is closed again.
    package func open() {
        isOpen = true
        while isOpen, let credit = stalled.popFirst() {
            credit.isStalled = false
            credit.resume()
        }
    }

    func stall(_ credit: Credit) {
        guard !credit.isStalled else { return }
        credit.isStalled = true
        stalled.append(credit)
    }

    func remove(_ credit: Credit) {
        guard credit.isStalled else { return }
        for _ in 0..<stalled.count { if let other = stalled.popFirst(), other !== credit { stalled.append(other) } }
    }
}

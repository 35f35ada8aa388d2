import Primitives
import QueueClient

/// A value for each kind of deferral.
struct PerDeferral<Value> {
    private var publishes: Value
    private var steadyPublishes: Value
    private var settlements: Value

    init(_ value: Value) {
        publishes = value
        steadyPublishes = value
        settlements = value
    }

    subscript(deferral: Deferral) -> Value {
        get {
            switch deferral {
            case .publishes: publishes
            case .steadyPublishes: steadyPublishes
            case .settlements: settlements
            }
        }
        set {
            switch deferral {
            case .publishes: publishes = newValue
            case .steadyPublishes: steadyPublishes = newValue
            case .settlements: settlements = newValue
            }
        }
    }
}

/// Commands that wait for others to share their entries with. One timer serves all queues: thousands may wait.
extension BrokerLoop {
    func wait(_ handle: QueueHandle, _ deferral: Deferral) {
        guard handle.deferredRounds[deferral] == nil else { return }
        handle.deferredRounds[deferral] = handle.client.openBatch
        flushing.deferring[deferral].append(handle)
        if flushing.deferring[deferral].count == 1 { scheduleEnd(of: deferral) }
    }

    private func scheduleEnd(of deferral: Deferral) {
        node.schedule(after: deferral.delay) { [self] in end(deferral) }
    }

    /// Sends what has waited since the last time at least. What other commands took along meanwhile may have been
    /// followed by newer ones: those wait once more, unless that would double the longest wait of a publish.
    private func end(_ deferral: Deferral) {
        let handles = flushing.deferring[deferral]
        flushing.deferring[deferral] = []
        for handle in handles {
            let round = handle.deferredRounds[deferral]
            handle.deferredRounds[deferral] = nil
            guard handle.client.deferral == deferral else { continue }
            if handle.client.openBatch == round || deferral == .steadyPublishes {
                handle.isDeferralOver = true
                handle.markDirty()
            } else {
                wait(handle, deferral)
            }
        }
    }
}

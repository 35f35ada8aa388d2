import QueueClient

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

/// Defers commands so that they share log entries. Thousands of queues may wait, so they share one timer per kind.
extension GatewayLoop {
    func wait(_ handle: QueueHandle, _ deferral: Deferral) {
        guard handle.deferredRounds[deferral] == nil else { return }
        handle.deferredRounds[deferral] = handle.client.openBatch
        flushing.deferring[deferral].append(handle)
        if flushing.deferring[deferral].count == 1 { scheduleEnd(of: deferral) }
    }

    private func scheduleEnd(of deferral: Deferral) {
        node.schedule(after: deferral.delay) { [self] in end(deferral) }
    }

    /// Sends the deferred batches when the timer fires. If a batch has already been sent with other commands, a newer
    /// one waits for another period, unless that would double the maximum delay of a publish.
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

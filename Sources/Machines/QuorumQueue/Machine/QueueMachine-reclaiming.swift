package import Primitives

// Reclaims the messages of consumers whose node has been unreachable for a while, as far as others can take them.
extension QueueMachine {
    mutating func markOverdue(_ node: NodeID) {
        for index in sessionIndices(of: node) where sessions[index].isSuspended { sessions[index].isOverdue = true }
        rotation.mayHaveOverdueSession = true
    }

    /// Whether a consumer of the node holds a message that others could take.
    package func hasReclaimableMessages(on node: NodeID) -> Bool {
        sessionIndices(of: node).contains { hasReclaimableMessages(in: sessions[$0]) }
    }

    private func hasReclaimableMessages(in session: Session) -> Bool {
        session.consumers.contains { !reclaimableRuns(of: Int($0.slot)).isEmpty }
    }

    /// A message group must never be worked on twice at once. An expired message would reach nobody, so it is taken
    /// only along with a later one. Links and dead letters have takeovers of their own.
    private func reclaimableRuns(of slot: Int) -> [UnsettledRun] {
        let options = consumers[slot].options
        guard options.link == 0, !options.takesDeadLetters, !rules.singleActiveConsumer else { return [] }
        let held = consumers[slot].unsettled.parts(in: 1...CommandLimits.number)
        return held.prefix { $0.messages.state.group == 0 }.filter { $0.messages.state.expiry > time.milliseconds }
    }

    /// Requeues as many messages as the other consumers have credit for, oldest first. A pause of the node is not the
    /// message's fault, so it counts as no failure and causes no retry delay.
    @inline(never)
    mutating func reclaimOverdueMessages(into effects: inout [QueueEffect]) {
        var credit = consumers.reduce(0) { $1.isEligible && !$1.options.takesDeadLetters ? $0 + $1.credit : $0 }
        credit = min(credit, rateAllowance)
        guard credit > 0, pausedUntil == nil else { return }
        for index in sessions.indices where sessions[index].isOverdue && credit > 0 {
            for slot in sessions[index].consumers.map({ Int($0.slot) }) {
                releaseLostReservation(of: slot)
                var last: UInt64 = 0
                for run in reclaimableRuns(of: slot) where credit > 0 {
                    let count = min(credit, Int(run.count))
                    (last, credit) = (run.number + UInt64(count) - 1, credit - count)
                }
                guard last > 0 else { continue }
                recordReclaim(from: slot, through: last, into: &effects)
                let heldBefore = consumers[slot].unsettled.count
                take(1...last, from: slot, .unused)
                guard consumers[slot].isAttached else { continue }
                let count = Int(consumers[slot].reclaimedCount) + heldBefore - consumers[slot].unsettled.count
                consumers[slot].reclaimedCount = UInt32(clamping: count)
            }
            sessions[index].isOverdue = hasReclaimableMessages(in: sessions[index])
        }
        requeueCollectedMessages(.unused, until: time)
        rotation.mayHaveOverdueSession = sessions.contains(where: \.isOverdue)
    }

    mutating func recordReclaim(from slot: Int, through number: UInt64, into effects: inout [QueueEffect]) {
        consumers[slot].reclaimedThrough = number
        effects.append(.reclaimed(consumers[slot].id, through: number))
    }

    /// Reports a settlement that comes too late, so that no transaction counts on it.
    @inline(never)
    mutating func reportLateSettlement(at index: Int, sequence: UInt64, into effects: inout [QueueEffect]) {
        record(.reclaimed, at: index, sequence: sequence, into: &effects)
        guard planted(.reclaimedMessageSettled) else { return }
        for slot in consumers.indices where !consumers[slot].isGone && consumers[slot].reclaimedThrough == 0 {
            settle(slot, 1...CommandLimits.number)
        }
    }

    /// Whether the command would remove a message that its consumer no longer holds.
    func removesReclaimed(_ command: Command, at index: Int) -> Bool {
        switch command {
        case .settle(let number, let numbers), .discard(let number, let numbers):
            sessions[index].slot(of: number).map { numbers.lowerBound <= consumers[$0].reclaimedThrough } ?? false
        default: false
        }
    }

    /// Returns what the client's node may have missed: each consumer's last reclaimed delivery.
    package func reclaims(in session: SessionID) -> [(consumer: UInt32, through: UInt64)] {
        guard let index = openSessionIndex(session) else { return [] }
        return sessions[index].consumers.map { ($0.number, consumers[Int($0.slot)].reclaimedThrough) }.filter { $1 > 0 }
    }
}

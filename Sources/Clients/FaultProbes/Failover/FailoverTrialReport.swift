package import Bench
import ManagementFormat
package import Primitives

package struct FailoverTrialReport: Sendable {
    struct Restart {
        /// How long the node took to serve again.
        var duration = Interval.zero
        /// The longest gaps during and after the restart.
        var confirmGap = Interval.zero
        var deliveryGap = Interval.zero
        /// From the fault until healing began.
        var began = Interval.zero
        /// From the fault until the node had caught up; nil if that is not known.
        var caughtUp: Interval?
    }

    package struct Connections: Sendable {
        package var publisherReconnects = 0
        package var consumerReconnects = 0
        package var repeatedConfirms: UInt64 = 0
        /// The reason for each client's last lost connection.
        package var losses: [String] = []
    }

    /// A time without service.
    struct Outage {
        /// From the fault until the outage began.
        var began = Interval.zero
        /// Nil if service did not recover.
        var length: Interval?
    }

    /// The confirm latency over time, as `TrialTiming` returns it.
    package struct Curves: Sendable {
        package var aroundOutage: [(x: Double, y: Double)] = []
        package var wholeTrial: [(x: Double, y: Double)] = []
    }

    /// The trial's number, from 1.
    package var number: Int
    package var queue: String
    package var target = FailoverTarget.queue
    package var server = ServerIdentity()
    package var fault = FaultKind.kill
    package var figureName = "failover time"
    package var leader = 0
    package var process: Int32 = 0
    /// From the fault until the first confirm of a message sent after it; nil if there was none.
    package var firstConfirm: Interval?
    /// From the fault until the first delivery of a message sent after it; nil if there was none.
    package var firstDelivery: Interval?
    /// The longest gap in confirms or deliveries that began between the fault and the new leader's first commit. The
    /// wait for the first new message counts as a gap. Nil if service did not recover.
    package var unavailability: Interval?
    /// From the fault until the unavailability began.
    package var outageBegan = Interval.zero
    /// The longest gap that began between the fault and the node's restart. It can be measured on any broker.
    var longestOutage = Outage()
    package var curves = Curves()
    /// The longest waits before the fault, and from the fault until the end of the trial.
    package var waits = (before: ClientWaits(), after: ClientWaits())
    /// The confirmed messages that the broker had to keep through the fault.
    package var atRisk: UInt64 = 0
    /// Nil if the nodes did not record the failover.
    package var timeline: TrialTimeline?
    package var load: MachineLoad?
    /// Nil without an observer.
    package var stages: FailoverStages?
    /// From the leader's first commit until clients had their confirms and deliveries; nil when that is not known.
    package var clients: Interval?
    /// The longest time without a confirm that ended between the fault and the node's return.
    package var longestConfirmGap = Interval.zero
    /// The longest time without a delivery that ended between the fault and the node's return.
    package var longestDeliveryGap = Interval.zero
    /// The longest time without a confirm in the steady traffic before the fault.
    package var confirmGapBefore = Interval.zero
    /// The confirm latencies before the fault, counted from each message's scheduled send time.
    package var latenciesBefore = LatencySummary()
    package var worstConfirm = Interval.zero
    var restart = Restart()
    package var integrity = Integrity()
    /// The number of nacked messages, which were sent again.
    package var nacks: UInt64 = 0
    package var connections = Connections()
    package var problems: [String] = []
    /// The first violations, one line each.
    var notes: [String] = []
    /// Faults that other commands injected during the trial. They invalidate its times.
    package var disturbances: [String] = []

    package init(number: Int, queue: String) {
        self.number = number
        self.queue = queue
    }

    package mutating func record(_ timing: TrialTiming) {
        if let fault = timing.faultAt {
            firstConfirm = timing.firstConfirm.map { $0 - fault }
            firstDelivery = timing.firstDelivery.map { $0 - fault }
        }
        let takenOver = timing.faultAt.flatMap { fault in stages?.committed.map { fault + $0 } }
        let outage = timing.outage(takenOver: takenOver)
        unavailability = outage?.length
        if let outage, let fault = timing.faultAt {
            outageBegan = outage.began - fault
            curves.aroundOutage = timing.timeline(around: outage)
        }
        if let longest = timing.outage(takenOver: nil), let fault = timing.faultAt {
            longestOutage = Outage(began: longest.began - fault, length: longest.length)
        }
        curves.wholeTrial = timing.wholeTrialTimeline
        waits = timing.waits
        if let outage, let takenOver { clients = outage.began + outage.length - takenOver }
        longestConfirmGap = timing.confirmGaps[TrialTiming.Phase.outage.rawValue].length
        longestDeliveryGap = timing.deliveryGaps[TrialTiming.Phase.outage.rawValue].length
        restart.confirmGap = timing.confirmGaps[TrialTiming.Phase.restored.rawValue].length
        restart.deliveryGap = timing.deliveryGaps[TrialTiming.Phase.restored.rawValue].length
        confirmGapBefore = timing.confirmGaps[TrialTiming.Phase.before.rawValue].length
        latenciesBefore = timing.latenciesBefore
        worstConfirm = timing.worstConfirm
    }

    /// The trial as a comparison shows it, without the time of the takeover, which only Warren's nodes report.
    var withoutTakeover: FailoverTrialReport {
        var report = self
        (report.outageBegan, report.unavailability) = (longestOutage.began, longestOutage.length)
        return report
    }

    /// The longest time without a confirm or a delivery, from the fault until the end of the trial.
    var longestGap: Interval { max(longestConfirmGap, longestDeliveryGap, restart.confirmGap, restart.deliveryGap) }

    /// Whether the failed node's unacknowledged messages were redelivered only after the fault was healed. A longer
    /// fault could then make them wait longer.
    var wereRedeliveredAfterHealing: Bool { waits.after[.held].map { $0 >= restart.began } ?? false }

    /// Whether service recovered, every message was confirmed, and none was lost, fabricated or reordered.
    package var isClean: Bool {
        integrity.isClean && integrity.unconfirmed == 0 && unavailability != nil && problems.isEmpty
    }

    /// The unavailability divided into stages; nil if the nodes did not report the failover.
    package var outageStages: OutageStages? {
        guard let unavailability, let noticed = stages?.noticed, let elected = stages?.elected else { return nil }
        return OutageStages(began: outageBegan, length: unavailability, noticed: noticed, elected: elected)
    }

    /// Everything that made the trial fail, as noun phrases.
    var violations: [String] {
        var phrases = integrity.violations
        if integrity.unconfirmed > 0 { phrases.append(integrity.unconfirmed.counted("missing confirm")) }
        if unavailability == nil && problems.isEmpty { phrases.append("no recovery") }
        return phrases + problems.map { "an error (\($0))" }
    }

    // MARK: The table of trials

    var columns: [String] {
        ["trial", "leader", figureName, "detection", "election", "recovery", "published", "lost", "result"]
    }
    private static let widths = [9, 7, 13, 9, 9, 9, 10, 7, 9]

    func cells(of total: Int) -> [String] {
        let stages = outageStages?.all.map(\.length.phrase) ?? ["–", "–", "–"]
        let start = ["\(number)/\(total)", "node \(leader)", unavailability?.phrase ?? "throughout"]
        let result = !isClean ? "FAILED" : disturbances.isEmpty ? "ok" : "disturbed"
        return start + stages + [integrity.sent.withCommas, integrity.knownLosses?.withCommas ?? "unknown", result]
    }

    private static let briefWidths = [21, 5, 13, 19, 7, 4]
    package static let briefHeading = TextTable.row(
        ["", "trial", "failover time", "longest client wait", "at risk", "lost"], widths: briefWidths, labels: 1)

    func briefRow(of total: Int) -> String {
        let cells = [
            "The" + fault.texts.clause.dropFirst(3), "\(number)/\(total)", unavailability?.phrase ?? "throughout",
            waits.after.forMessage.phrase, atRisk.withCommas, integrity.lost.withCommas,
        ]
        return TextTable.row(cells, widths: Self.briefWidths, labels: 1)
    }

    package var heading: String {
        TerminalText.wrap(
            "Fault \(fault.trialName) on \(server.text)" + (target == .queue ? "" : ", target \(target.rawValue)"))
            + "\n"
            + TextTable.row(columns, widths: Self.widths)
    }

    /// The trial's row in a terminal, followed by anything that went wrong.
    package func text(of total: Int) -> String {
        var notes = isClean ? [] : ["The trial ended with \(violations.listed())."] + self.notes.prefix(3)
        if !disturbances.isEmpty { notes.append("Another command disturbed it: \(disturbances.listed()).") }
        if let violation = integrity.offsets?.firstViolation { notes.append("First offset violation: \(violation).") }
        if stages?.isIncomplete == true { notes.append("The nodes' event journals had dropped some events.") }
        if !connections.losses.isEmpty {
            notes.append("Connections lost: \(connections.losses.joined(separator: "; ")).")
        }
        let row = TextTable.row(cells(of: total), widths: Self.widths)
        return ([row] + notes.map { TerminalText.wrap($0, indent: 13) }).joined(separator: "\n")
    }

    var json: JSON {
        [
            "trial": .count(number), "ok": .bool(isClean), "queue": .string(queue),
            "leader": .count(leader), "leader_pid": .count(max(0, process)),
            "unavailability_ms": .milliseconds(unavailability), "stages": stages?.json ?? .null,
            "outage_began_ms": unavailability == nil ? .null : outageBegan.json,
            "outage_stages": outageStages?.json ?? .null, "timeline": timeline?.json ?? .null,
            "overloaded": .bool(load?.isOverloaded ?? false), "disturbed_by": .array(disturbances.map(JSON.string)),
            "clients_ms": .milliseconds(clients), "first_new_confirm_ms": .milliseconds(firstConfirm),
            "first_new_delivery_ms": .milliseconds(firstDelivery), "longest_confirm_gap_ms": longestConfirmGap.json,
            "longest_delivery_gap_ms": longestDeliveryGap.json,
            "after_restart": [
                "longest_confirm_gap_ms": restart.confirmGap.json,
                "longest_delivery_gap_ms": restart.deliveryGap.json, "restart_ms": restart.duration.json,
                "began_ms": restart.began.json, "caught_up_ms": .milliseconds(restart.caughtUp),
            ],
            "at_risk": .count(atRisk), "longest_outage_ms": .milliseconds(longestOutage.length),
            "longest_waits": waits.after.json, "held_until_return": .bool(wereRedeliveredAfterHealing),
            "before_fault": [
                "latency": latenciesBefore.json, "longest_confirm_gap_ms": confirmGapBefore.json,
                "longest_waits": waits.before.json,
            ],
            "worst_confirm_latency_ms": worstConfirm.json, "integrity": integrity.json,
            "nacks": .count(nacks), "repeated_confirms": .count(connections.repeatedConfirms),
            "publisher_reconnects": .count(connections.publisherReconnects),
            "consumer_reconnects": .count(connections.consumerReconnects),
            "losses": .array(connections.losses.map { .string($0) }), "problems": .array(problems.map { .string($0) }),
        ]
    }
}

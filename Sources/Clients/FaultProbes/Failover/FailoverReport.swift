package import Bench
package import ManagementFormat
import Primitives

package struct FailoverReport: Sendable {
    package let options: FailoverOptions
    package var trials: [FailoverTrialReport] = []
    /// The nodes' values of `cluster.failure_timeout` in milliseconds.
    package var failureTimeouts: Set<Int64> = []
    var leftNodeDown = false
    /// Whether a signal ended the run before its last trial.
    package var isInterrupted = false

    package init(options: FailoverOptions) { self.options = options }

    /// Whether every requested trial ran and passed. The exit status depends on this.
    package var isClean: Bool { trials.count == options.trials && trials.allSatisfy(\.isClean) }
    var disturbedTrials: Int { trials.count { !$0.disturbances.isEmpty } }

    package var integrity: Integrity { trials.reduce(Integrity()) { $0 + $1.integrity } }

    var server: ServerIdentity { trials.first?.server ?? ServerIdentity() }
    var unavailability: DurationSample? { DurationSample(trials.compactMap(\.unavailability)) }
    var atRisk: UInt64 { trials.reduce(0) { $0 + $1.atRisk } }
    var waitsBefore: ClientWaits { .longest(of: trials.map(\.waits.before)) }
    var waits: ClientWaits { .longest(of: trials.map(\.waits.after)) }
    var allLed: DurationSample? { DurationSample(trials.compactMap { $0.stages?.allLed }) }

    /// The trials that recovered, the fastest first.
    var trialsByOutage: [FailoverTrialReport] {
        trials.filter { $0.unavailability != nil }.sorted { $0.unavailability ?? .zero < $1.unavailability ?? .zero }
    }

    /// The median trial (the faster one for an even count), and its name in reports.
    var medianTrial: (trial: FailoverTrialReport, name: String)? {
        let ranked = trialsByOutage
        guard ranked.count > 1 else { return ranked.first.map { ($0, "trial \($0.number)") } }
        let kind = ranked.count == 2 ? "faster" : ranked.count % 2 == 0 ? "middle" : "median"
        return (ranked[(ranked.count - 1) / 2], "the \(kind) trial")
    }

    /// The stages of the median trial. Unlike the medians of the stages, they add up to the median unavailability.
    package var medianStages: OutageStages? {
        let ranked = trialsByOutage
        guard !ranked.isEmpty, let lower = ranked[(ranked.count - 1) / 2].outageStages,
            let upper = ranked[ranked.count / 2].outageStages
        else { return nil }
        return OutageStages(between: lower, and: upper)
    }

    /// Everything that made the run fail, as noun phrases.
    var violations: [String] {
        var phrases = integrity.violations
        if integrity.unconfirmed > 0 { phrases.append(integrity.unconfirmed.counted("missing confirm")) }
        let unrecoveredCount = trials.count { $0.unavailability == nil }
        if unrecoveredCount > 0 { phrases.append("\(unrecoveredCount.counted("trial")) without recovery") }
        if let problem = trials.flatMap(\.problems).first { phrases.append("an error (\(problem))") }
        if trials.count < options.trials && !isInterrupted {
            phrases.append("\((options.trials - trials.count).counted("trial")) not run")
        }
        return phrases
    }

    /// Sentences that reports print below the table of times.
    var remarks: [String] {
        var remarks = [options.network?.remark(hasCuts: options.fault == .cutNode)].compactMap(\.self)
        let median = trials.count > 1 ? "a median of " : ""
        if let delay = DurationSample(trialsByOutage.map(\.outageBegan))?.median, delay >= .milliseconds(10) {
            remarks.append("Clients were served for \(median)\(delay.phrase) after the fault before the outage began.")
        }
        if options.idleQueues > 0, let allLed {
            remarks.append(
                "All \((options.idleQueues + 1).withCommas) queues had a leader \(median)\(allLed.median.phrase) "
                    + "after the fault.")
        }
        let reconnects = trials.reduce(0) {
            $0 + $1.connections.publisherReconnects + $1.connections.consumerReconnects
        }
        if reconnects > 0 { remarks.append("Clients reconnected \(reconnects.counted("time")).") }
        if trials.contains(where: \.wereRedeliveredAfterHealing) {
            remarks.append(
                "Held messages came back only with their node; a longer --hold shows how long they can wait.")
        }
        return remarks
    }

    package var document: JSON {
        let stages = trials.compactMap(\.stages)
        let metrics: [String: [Interval]] = [
            "unavailability_ms": trials.compactMap(\.unavailability),
            "detection_ms": stages.compactMap(\.detection),
            "election_ms": stages.compactMap(\.election),
            "resumption_ms": stages.compactMap(\.resumption),
            "clients_ms": trials.compactMap(\.clients),
            "first_new_confirm_ms": trials.compactMap(\.firstConfirm),
            "first_new_delivery_ms": trials.compactMap(\.firstDelivery),
            "longest_confirm_gap_ms": trials.map(\.longestConfirmGap),
            "longest_delivery_gap_ms": trials.map(\.longestDeliveryGap),
            "longest_outage_ms": trials.compactMap(\.longestOutage.length),
            "all_led_ms": stages.compactMap(\.allLed),
        ]
        var summary = metrics.mapValues { DurationSample($0)?.json ?? .null }
        summary["ok"] = .bool(isClean)
        summary["disturbed_trials"] = .count(disturbedTrials)
        summary["at_risk"] = .count(atRisk)
        summary["longest_waits"] = waits.json
        summary["longest_waits_before_fault"] = waitsBefore.json
        summary["integrity"] = integrity.json
        summary["outage_stages"] = medianStages?.json ?? .null
        return [
            "server": .string(server.name), "server_build": server.build.map { .string($0) } ?? .null,
            "compared": .bool(options.isCompared), "fault": .string(options.fault.trialName),
            "target": .string(options.target.rawValue),
            "network": options.network?.json(hasCuts: options.fault == .cutNode) ?? .null,
            "clients": .string(options.clients.rawValue), "interval_ms": options.interval.json,
            "size": .count(options.bodySize), "idle_queues": .count(options.idleQueues),
            "backlog": .count(options.backlogCount), "sync_time_ms": options.syncTime.json,
            "failure_timeout_ms": failureTimeouts.max().map(JSON.integer) ?? .null,
            "trials": .array(trials.map(\.json)), "summary": .object(summary), "interrupted": .bool(isInterrupted),
        ]
    }
}

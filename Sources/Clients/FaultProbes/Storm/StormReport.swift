package import Bench
import ManagementFormat
package import Primitives

package struct StormReport: Sendable {
    package let options: StormOptions
    package var server = ServerIdentity()
    package var roundRecords: [StormRoundRecord] = []
    /// The confirms while faults were injected.
    package var timeline: ConfirmTimeline?
    /// How long faults were injected.
    package var seconds = 0.0
    /// Each round has one or two concurrent faults.
    package var rounds = 0
    package var faults: [StormFaultKind: Int] = [:]
    /// The number of distinct messages published.
    package var messages: UInt64 = 0
    /// The message counts. A resend on another connection counts as a separate message here, and in `resent`.
    package var integrity = Integrity()
    /// The lowest number of confirmed but unacknowledged messages at the start of any round.
    package var atRisk: UInt64?
    package var redeliveries: UInt64 = 0
    /// Deliveries that consumers requeued on purpose.
    package var returned: UInt64 = 0
    /// Sends that the broker refused; they were sent again.
    package var nacks: UInt64 = 0
    /// Deliveries after the broker had processed the ack.
    package var acksUndone: UInt64 = 0
    package var ruleViolations: UInt64 = 0
    package var deadLetterCounts: [String: UInt64] = [:]
    /// The number of length samples of queues with a limit.
    package var measurements: UInt64 = 0
    /// Requests to create or remove a metadata object.
    package var metadataSteps: UInt64 = 0
    /// Steps that timed out or failed.
    package var metadataUnanswered: UInt64 = 0
    /// Observed states that differed from the last requested one. Messages that disappeared with them count as lost.
    package var metadataMismatches: UInt64 = 0
    package var metadataLost: UInt64 = 0
    package var prefetchOverruns: UInt64 = 0
    package var repeatedConfirms: UInt64 = 0
    /// Messages remaining in the queues at the end.
    package var left: UInt64 = 0
    package var connectionsLost = 0
    package var longestOutage = Interval.zero
    package var longestOutageQueue = 0
    package var longestOutageAt = Interval.zero
    /// The first violations, one line each.
    package var notes: [String] = []
    /// Other failures: unexpected node exits, failed scripts and protocol violations.
    package var problems: [String] = []

    /// Whether a signal ended the faults early. The messages were then checked without restarting all nodes.
    package var isInterrupted = false
    /// Faults that other commands injected during the storm.
    package var disturbances: [String] = []

    package init(options: StormOptions) { self.options = options }

    package mutating func add(_ register: MetadataStateModel) {
        metadataSteps += register.steps
        metadataUnanswered += register.unanswered
        metadataMismatches += register.unexpectedStates
        integrity.lost += register.lost
        metadataLost += register.lost
        notes += register.notes
        if let problem = register.problem { problems.append(problem) }
    }

    package var faultCount: Int { faults.values.reduce(0, +) }

    /// Whether no guarantee was violated and the storm ran as planned. The exit status depends on this.
    package var isClean: Bool {
        integrity.isClean && integrity.unconfirmed == 0 && integrity.foreign == 0 && acksUndone == 0
            && prefetchOverruns == 0
            && repeatedConfirms == 0 && ruleViolations == 0 && metadataMismatches == 0 && left == 0 && problems.isEmpty
    }

    package var json: String {
        let kinds = StormFaultKind.allCases.map { ($0.rawValue, JSON.count(faults[$0] ?? 0)) }
        let document: JSON = [
            "interrupted": .bool(isInterrupted), "disturbed_by": .array(disturbances.map(JSON.string)),
            "ok": .bool(isClean && !isInterrupted), "seed": .count(options.seed), "seconds": .rounded(seconds),
            "network": options.network?.json(hasCuts: options.hasCuts) ?? .null,
            "nodes": .count(options.addresses.count), "queues": .count(options.queues),
            "publishers": .count(options.publishers),
            "consumers": .count(options.consumers), "rounds": .count(rounds),
            "faults": .count(faultCount), "faults_by_kind": .object(Dictionary(uniqueKeysWithValues: kinds)),
            "messages": .count(messages), "confirmed": .count(integrity.confirmed),
            "delivered": .count(integrity.deliveries), "resent": .count(integrity.resent),
            "redelivered": .count(redeliveries), "given_back": .count(returned), "nacks": .count(nacks),
            "connections_lost": .count(connectionsLost),
            "longest_outage": [
                "seconds": .rounded(longestOutage.inSeconds),
                "queue": .count(longestOutageQueue), "at_seconds": .rounded(longestOutageAt.inSeconds),
            ],
            "longest_delivery_wait_ms": timeline?.longestDeliveryWait.json ?? .null,
            "at_risk": .count(atRisk ?? 0), "lost": .count(integrity.lost),
            "duplicates_unexplained": .count(integrity.duplicatesUnexplained),
            "order_violations": .count(integrity.reordered), "acks_undone": .count(acksUndone),
            "features": .array(options.features.map { .string($0.rawValue) }),
            "streams": .count(options.streams), "offsets": integrity.offsets?.json ?? .null,
            "dead_letters": .object(deadLetterCounts.mapValues { .count($0) }),
            "lengths_measured": .count(measurements), "rules_broken": .count(ruleViolations),
            "metadata_steps": .count(metadataSteps), "metadata_unanswered": .count(metadataUnanswered),
            "metadata_came_back": .count(metadataMismatches),
            "corrupt": .count(integrity.corrupt), "foreign": .count(integrity.foreign),
            "unconfirmed": .count(integrity.unconfirmed), "beyond_prefetch": .count(prefetchOverruns),
            "repeated_confirms": .count(repeatedConfirms), "left": .count(left),
            "server": .string(server.name), "server_build": server.build.map { .string($0) } ?? .null,
            "notes": .array(notes.map { .string($0) }), "problems": .array(problems.map { .string($0) }),
        ]
        return document.description
    }
}

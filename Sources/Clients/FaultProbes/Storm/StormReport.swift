package import Bench
import ManagementFormat
import Primitives

package struct StormReport: Sendable {
    /// The faults of a storm.
    package struct History: Sendable {
        /// How long faults were injected.
        var seconds = 0.0
        /// Each round has one or two concurrent faults.
        var rounds = 0
        package var faults: [FaultKind: Int] = [:]
        /// The lowest number of confirmed but unacknowledged messages at the start of any round.
        var atRisk: UInt64?
        /// Unexpected node exits and failed scripts.
        package var problems: [String] = []
        /// Whether a signal ended the faults early. The messages were then checked without restarting all nodes.
        package var isInterrupted = false
    }

    package let options: StormOptions
    let began = Instant.now()
    package var server = ServerIdentity()
    package var history = History()
    /// The outages of the queue with a lane on each node.
    package var run: MeasuredRun
    /// The message counts of all queues.
    package var integrity = Integrity()
    package var checks = StormChecks(rules: [])
    var redeliveries: UInt64 = 0
    /// Deliveries that consumers requeued on purpose.
    var returned: UInt64 = 0
    /// Sends that the broker refused; they were sent again.
    var nacks: UInt64 = 0
    /// The longest time from a send to its first delivery, in the plain queues.
    var longestDeliveryWait = Interval.zero
    /// The number of length samples of queues with a limit.
    package var measurements: UInt64 = 0
    /// Requests to create or remove a metadata object.
    package var metadataSteps: UInt64 = 0
    /// Steps that timed out or failed.
    package var metadataUnanswered: UInt64 = 0
    /// Observed states that differed from the last requested one. Messages that disappeared with them count as lost.
    package var metadataMismatches: UInt64 = 0
    package var prefetchOverruns: UInt64 = 0
    package var repeatedConfirms: UInt64 = 0
    /// Messages remaining in the queues at the end.
    package var left: UInt64 = 0
    package var connectionsLost = 0
    /// The first violations, one line each.
    var notes: [String] = []
    /// The broker's violations of its protocol, and other errors of the clients.
    var problems: [String] = []
    /// Faults that other commands injected during the storm.
    package var disturbances: [String] = []

    package init(options: StormOptions) {
        (self.options, run) = (
            options, MeasuredRun(options: MeasureOptions(addresses: options.addresses), start: began)
        )
    }

    mutating func add(_ run: MeasuredRun, _ registers: [MetadataStateModel]) {
        (self.run, integrity) = (run, integrity + run.integrity)
        notes += run.notes + registers.flatMap(\.notes)
        problems += run.problems + registers.compactMap(\.problem)
        for register in registers {
            metadataSteps += register.steps
            metadataUnanswered += register.unanswered
            metadataMismatches += register.unexpectedStates
            integrity.lost += register.lost
        }
    }

    var faultCount: Int { history.faults.values.reduce(0, +) }
    var errors: [String] { history.problems + problems }

    /// Every check with its number of violations. The verdict always names the first four.
    var violations: [(name: String, count: UInt64)] {
        let common: [(name: String, count: UInt64)] = [
            ("lost", integrity.lost), ("unexplained duplicates", integrity.duplicatesUnexplained),
            ("order violations", integrity.reordered), ("acks undone", checks.acksUndone),
            ("corrupt", integrity.corrupt),
            ("not checked", integrity.unchecked), ("misrouted", integrity.foreign),
            ("unconfirmed", integrity.unconfirmed),
            ("rules broken", checks.ruleViolations), ("unexpected metadata states", metadataMismatches),
            ("deliveries beyond the prefetch", prefetchOverruns), ("repeated confirms", repeatedConfirms),
            ("left in the queues", left), ("errors", UInt64(errors.count)),
            ("outages that did not end", UInt64(run.log.outages.count { !$0.wait.hasEnded })),
        ]
        return common + (integrity.offsets?.checks ?? [])
    }

    /// Whether no guarantee was violated and the storm ran as planned. The exit status depends on this.
    package var isOk: Bool { !history.isInterrupted && violations.allSatisfy { $0.count == 0 } }

    package var json: String {
        let kinds = FaultKind.ofStorms.map { ($0.rawValue, JSON.count(history.faults[$0] ?? 0)) }
        let document: JSON = [
            "command": "storm", "verdict": .string(result), "measurement": .object(run.members),
            "interrupted": .bool(history.isInterrupted), "disturbed_by": .strings(disturbances),
            "ok": .bool(isOk), "seed": .count(options.seed), "seconds": .rounded(history.seconds),
            "network": options.network?.json(hasCuts: options.hasCuts) ?? .null,
            "nodes": .count(options.addresses.count), "queues": .count(options.queues),
            "publishers": .count(options.publishers),
            "consumers": .count(options.consumers), "rounds": .count(history.rounds),
            "faults": .count(faultCount), "faults_by_kind": .object(Dictionary(uniqueKeysWithValues: kinds)),
            "messages": .count(integrity.sent), "confirmed": .count(integrity.confirmed),
            "delivered": .count(integrity.deliveries), "resent": .count(integrity.resent),
            "redelivered": .count(redeliveries), "given_back": .count(returned), "nacks": .count(nacks),
            "connections_lost": .count(connectionsLost),
            "longest_outage": [
                "seconds": .rounded(run.longestClientWait?.length.inSeconds ?? 0),
                "queue": .count(options.queues + options.features.count + options.streams),
                "at_seconds": .rounded(((run.longestClientWait?.began ?? run.start) - run.start).inSeconds),
            ],
            "longest_delivery_wait_ms": longestDeliveryWait.json,
            "at_risk": .count(history.atRisk ?? 0), "lost": .count(integrity.lost),
            "unchecked": .count(integrity.unchecked),
            "duplicates_unexplained": .count(integrity.duplicatesUnexplained),
            "order_violations": .count(integrity.reordered), "acks_undone": .count(checks.acksUndone),
            "features": .array(options.features.map { .string($0.rawValue) }),
            "streams": .count(options.streams), "offsets": integrity.offsets?.json ?? .null,
            "dead_letters": .object(checks.deadLetterCounts.mapValues { .count($0) }),
            "lengths_measured": .count(measurements), "rules_broken": .count(checks.ruleViolations),
            "metadata_steps": .count(metadataSteps), "metadata_unanswered": .count(metadataUnanswered),
            "metadata_came_back": .count(metadataMismatches),
            "corrupt": .count(integrity.corrupt), "foreign": .count(integrity.foreign),
            "unconfirmed": .count(integrity.unconfirmed), "beyond_prefetch": .count(prefetchOverruns),
            "repeated_confirms": .count(repeatedConfirms), "left": .count(left),
            "server": .string(server.name), "server_build": .optional(server.build),
            "notes": .strings(notes), "problems": .strings(errors),
        ]
        return document.description
    }
}

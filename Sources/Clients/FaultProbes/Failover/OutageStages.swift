import Bench
import ManagementFormat
package import Primitives

/// The time for which clients saw no service, divided into three stages that add up to it exactly.
///
/// A leader that shuts down, or whose disk stalls, keeps serving for a while after the fault. That time is not part of
/// the outage, so it is not part of a stage either.
package struct OutageStages: Hashable, Sendable {
    /// From the start of the outage until a surviving node noticed the failure.
    package var detection: Interval
    /// From then until a new leader was elected.
    package var election: Interval
    /// From then until clients received confirms and deliveries again.
    package var recovery: Interval

    /// Splits an outage at the times that the nodes reported. All arguments except `length` are relative to the fault.
    package init(began: Interval, length: Interval, noticed: Interval, elected: Interval) {
        let (start, end) = (Instant.zero + began, Instant.zero + began + length)
        let noticed = min(end, max(start, .zero + noticed))
        let elected = min(end, max(noticed, .zero + elected))
        detection = noticed - start
        election = elected - noticed
        recovery = end - elected
    }

    init(between a: OutageStages, and b: OutageStages) {
        detection = (a.detection + b.detection) / 2
        election = (a.election + b.election) / 2
        recovery = (a.recovery + b.recovery) / 2
    }

    /// The stages in order, with the name and colour that every report uses.
    var all: [(name: String, colour: Palette, length: Interval)] {
        [("detection", .orange, detection), ("election", .violet, election), ("recovery", .green, recovery)]
    }

    var json: JSON {
        ["detection_ms": detection.json, "election_ms": election.json, "recovery_ms": recovery.json]
    }
}

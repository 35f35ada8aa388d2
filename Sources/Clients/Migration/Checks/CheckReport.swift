import ManagementClient
package import ManagementFormat
import Primitives

/// One way in which Warren would differ from this RabbitMQ cluster, with the objects that it concerns.
package struct MigrationFinding: Sendable {
    enum Severity: String, CaseIterable, Sendable {
        /// The migration cannot work.
        case blocker
        /// The migration stops unless the operator agrees to skip the objects.
        case unsupported
        /// Messages or applications can be affected.
        case warning
        case note
    }

    var severity: Severity
    package var code: String
    package var objects: [String]
    var message: String

    init(_ severity: Severity, _ code: String, _ objects: [String], _ message: String) {
        self.severity = severity
        self.code = code
        self.message = message
        self.objects = objects.map(\.withoutCredentials)
    }
}

/// The result of `warren migrate --check`.
package struct CheckReport: Sendable {
    /// The most severe first. Each finding has at least one object.
    package let findings: [MigrationFinding]
    private let version: String
    private let sources: [String]
    private let queues: Int
    private let messages: MessageTotal
    private let skipsUnsupported: Bool

    /// - Parameter options: must include the addresses that the shovels would use.
    package init(_ findings: [MigrationFinding], source: ClusterSnapshot, options: MigrationOptions) {
        self.findings = MigrationFinding.Severity.allCases.flatMap { severity in
            findings.filter { $0.severity == severity && !$0.objects.isEmpty }
        }
        let movedQueues = source.queues.filter { options.selection.contains($0.id) && $0.exclusion == nil }
        queues = movedQueues.count
        messages = MessageTotal(movedQueues)
        version = source.version
        sources = options.sources.map(\.description)
        skipsUnsupported = options.skipsUnsupported
    }

    private func has(_ severity: MigrationFinding.Severity) -> Bool { findings.contains { $0.severity == severity } }

    package var isBlocked: Bool { has(.blocker) || (has(.unsupported) && !skipsUnsupported) }

    package var json: JSON {
        let items = findings.map { finding -> JSON in
            [
                "severity": .string(finding.severity.rawValue), "code": .string(finding.code),
                "message": .string(finding.message), "objects": .array(finding.objects.map { .string($0) }),
            ]
        }
        return [
            "rabbitmq_version": .string(version), "amqp_addresses": .array(sources.map { .string($0) }),
            "queues": .integer(Int64(queues)), "messages": messages.json, "blocked": .bool(isBlocked),
            "findings": .array(items),
        ]
    }

    /// A table of the findings, then the explanation of each, then the verdict.
    package var text: String {
        let sourcesText = sources.isEmpty ? "" : " through \(sources.joined(separator: ", "))"
        let size = "\(queues.counting("queue")) with \(messages.text)"
        var blocks = ["RabbitMQ \(version): \(size) to move\(sourcesText).".printable]
        var table = TextTable(["SEVERITY", "FINDING", "OBJECTS"])
        for finding in findings { table.append([finding.severity.rawValue, finding.code, "\(finding.objects.count)"]) }
        if !findings.isEmpty { blocks.append(table.text) }
        for finding in findings {
            let heading = "\(finding.code): \(finding.message)".wrapped(to: 100)
            blocks.append(([heading] + finding.objects.indented(limit: 10)).joined(separator: "\n"))
        }
        return (blocks + [verdict]).joined(separator: "\n\n")
    }

    private var verdict: String {
        if has(.blocker) { return "The migration is blocked." }
        guard isBlocked else { return "Nothing blocks the migration." }
        return "The migration is blocked. Use --skip-unsupported to migrate without what is unsupported."
    }
}

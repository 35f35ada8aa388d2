import StreamLog

/// Reports what happens to the messages and the stored offsets of the selected streams.
package struct StreamChecks {
    private let streams: [(name: QueueName, progress: StreamProgress)]
    private let options: MigrationOptions

    package init(_ streams: [QueueName: StreamProgress], options: MigrationOptions) {
        self.options = options
        self.streams = streams.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    private func names(where predicate: (StreamProgress) -> Bool) -> [String] {
        streams.filter { predicate($0.progress) }.map(\.name.description)
    }

    package var findings: [MigrationFinding] {
        let reasons = streams.filter { $0.progress.state != .inUse }.compactMap(\.progress.exclusion).withoutDuplicates
        let advice = options.copiesStreams ? "Remove the cause, or give --empty-streams and let" : "Let"
        let uncopiedFindings = reasons.map { reason in
            MigrationFinding(
                options.copiesStreams ? .blocker : .warning, "streams", names { $0.state == .notCopied(reason) },
                "The messages of these streams are not copied, because \(reason.withoutCredentials). \(advice) "
                    + "their consumers finish on RabbitMQ. On Warren, their first message gets an offset of at "
                    + "least \(StreamCopy.reserve), so a consumer that resumes at an offset of RabbitMQ skips nothing.")
        }
        return uncopiedFindings + [
            MigrationFinding(
                .blocker, "streams-in-use", names { $0.state == .inUse },
                "These streams already have messages on Warren, so they are not copied. A consumer that resumes at an "
                    + "offset of RabbitMQ would skip messages there. Save the messages that only Warren has and delete "
                    + "the stream there, or leave it out with --queue."),
            MigrationFinding(
                options.streamClients.isEmpty ? .blocker : .warning, "stream-offsets",
                names(where: \.mayHaveUnlistedOffsets), StreamChecks.unlistedNames),
            MigrationFinding(
                .note, "copied-streams", names { $0.exclusion == nil },
                "These streams are copied with their offsets, but only while the command runs."),
        ]
    }

    private static let unlistedNames =
        "RabbitMQ does not list the stored offsets and publisher sequences of these streams; that needs version 3.13 "
        + "with the plugin rabbitmq_stream_management. Only those named with --stream-client are copied. Any other "
        + "consumer finds no stored offset on Warren, and skips messages unless it then starts at 'first'. Name every "
        + "consumer that stores an offset; if there is none, give any name."
}

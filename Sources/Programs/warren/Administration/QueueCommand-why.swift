import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Why: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "why",
            abstract: "Explains why messages accumulate in a queue or disappear from it.",
            discussion: """
                Prints one line per finding, the most serious first, with times in the local time zone. The exit \
                status is 1 if the queue does not exist.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let findings = try await namingNotFound(queue.description) { () throws(ManagementFailure) in
                try await QueueFindings(client, queue: queue.path)
            }
            print(format.isJSON ? findings.json.description : findings.text)
            if !format.isJSON, findings.concernsDeadLetters, let state = try? await client.get(queue.path),
                QueueSummary(json: state).hasParkedMessages
            {
                fflush(nil)
                StandardError.write(ParkedMessages.advice)
            }
            return true
        }
    }
}

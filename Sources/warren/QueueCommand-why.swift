import ArgumentParser
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Why: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "why",
            abstract: "Says why messages pile up in a queue or vanish from it. Exit 1 when there is no such queue.",
            discussion: "A sentence for each finding, the gravest first, with local times.")

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let found = try await finding(queue.description) { () throws(ManagementFailure) in
                try await QueueFindings(client, queue: queue.path)
            }
            print(format.isJSON ? found.json.description : found.text)
            return true
        }
    }
}

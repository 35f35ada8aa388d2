import ArgumentParser
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Pause: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "pause", abstract: "Stops a queue's deliveries. Publishing continues.",
            discussion: """
                Consumers stay subscribed, and can settle the messages that they hold. Without --for or --until, the \
                pause lasts until 'warren queue resume'. It replaces an earlier pause.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        @Option(
            name: .customLong("for"), help: ArgumentHelp("Resume after this long, such as 30m.", valueName: "duration"))
        var duration: String?

        @Option(help: ArgumentHelp("Resume at this time, such as 14:00.", valueName: "time"))
        var until: String?

        func validate() throws {
            guard duration == nil || until == nil else {
                throw ValidationError("Give either --for or --until, but not both.")
            }
            guard let text = duration ?? until else { return }
            let clock = LocalClock()
            guard let end = pauseEnd(clock) else {
                throw ValidationError(
                    duration == nil
                        ? "'\(text)' is not a time. Examples: 14:00, '2030-03-01 14:00', 2030-03-01T13:00:00Z."
                        : "'\(text)' is not a duration. Examples: 90s, 30m, 2h, 1d.")
            }
            guard end > clock.now else { throw ValidationError("\(clock.text(end)) is not in the future.") }
        }

        private func pauseEnd(_ clock: LocalClock) -> Int64? {
            duration.flatMap { clock.time(after: $0) } ?? until.flatMap { clock.upcomingTime($0) }
        }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let clock = LocalClock()
            let end = pauseEnd(clock)
            let body: JSON = end.map { ["until": .integer($0)] } ?? [:]
            try await queue.put("pause", body, by: client, for: self)
            print("Paused \(queue.description) until \(end.map(clock.textWithZone) ?? "it is resumed").")
            return true
        }
    }

    struct Resume: NodeCommand {
        static let configuration = CommandConfiguration(commandName: "resume", abstract: "Ends a queue's pause.")

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await queue.put("resume", [:], by: client, for: self)
            StandardError.write("Resumed \(queue.description.printable).")
            return true
        }
    }
}

extension QueueCommand.Name {
    fileprivate func put(
        _ action: String, _ body: JSON, by client: ManagementClient, for command: some NodeCommand
    ) async throws(ManagementFailure) {
        try await command.namingNotFound(description) { () throws(ManagementFailure) in
            try await client.put(path + [action], body)
        }
    }
}

import ArgumentParser
import ManagementClient

struct AwaitQuorumCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "await-online-quorum-plus-one",
        abstract: "Waits until the node can stop without any queue or the cluster's metadata losing its quorum.",
        discussion: """
            Run this command before you stop a node for maintenance. Exits with 1 if the timeout expires first.
            """)

    @Option(help: "How long to wait, in seconds.")
    var timeout = 60

    @OptionGroup var connection: NodeOptions

    var concernsOneNode: Bool { true }
    var silenceLimit: Duration { .seconds(max(timeout, 1)) }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        var reason = ""
        let isSafe = try await Patience.wait(seconds: timeout) { () async throws(ManagementFailure) in
            let answer = try await client.check(["node-is-quorum-critical"])
            reason = answer.reason
            return answer.isOk
        }
        if !isSafe { complain(reason) }
        return isSafe
    }
}

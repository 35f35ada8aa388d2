import ArgumentParser
import ManagementClient

struct AwaitQuorumCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "await-online-quorum-plus-one",
        abstract: "Waits until no queue and no metadata would lose its majority if the node that is asked stopped.",
        discussion: "To be run before a node is stopped on purpose. Exit 1 when it is not so in time.")

    @Option(help: "Seconds to wait.")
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

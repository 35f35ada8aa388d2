import ArgumentParser
import Foundation
import Primitives
import Replication

struct VouchCommand: AsyncParsableCommand {
    private static let risk = """
        The node will vote without waiting for the other nodes. If its disk was restored from a snapshot or an older \
        copy, which Warren cannot always tell, the cluster can lose the messages that were confirmed since. If the \
        awaited nodes can be started, start them instead.
        """
    /// A waiting node looks for the request every second.
    private static let answerSeconds = 5

    static let configuration = CommandConfiguration(
        commandName: "vouch", abstract: "Tells a waiting node that its disk was not restored, so that it votes again.",
        discussion: """
            After a reboot, a node may be unable to tell whether its disk is the latest, and then waits for nodes \
            that are down. 'warren check ready' names them. Run this command on the machine of the running node, as \
            root or as the node's user.

            \(risk)

            The exit status is 1 if the node is not waiting, or if its disk is known to be an older copy.
            """)

    @Argument(help: "The node's data directory (data_dir).")
    var directory: String

    @Flag(name: .customLong("yes"), help: "Do not ask for confirmation.")
    var isAgreed = false

    func run() async throws {
        guard FileManager.default.fileExists(atPath: "\(directory)/store") else {
            return try fail("\(directory) is not a node's data directory, or this user may not read it")
        }
        print(Self.risk.wrapped(to: 100))
        guard isAgreed || Confirmation.ask("Is this disk the node's latest?") else {
            return try fail("nothing was changed; answer 'yes', or pass --yes")
        }
        switch try await cancellingOnSignal({ try await ask() }) {
        case .accepted: print("The node has stopped waiting.")
        case .rollbackProved:
            try fail(
                "this data directory is known to be an older copy, so the node must not vote with it. Start the other "
                    + "nodes; only if their data is gone, see 'warren recover --help'")
        case .recovering: try fail("the node waits for the other nodes of a recovery; its log names them")
        case .notWaiting, nil:
            try fail("no running node waits on this data directory; 'warren check ready' shows a node's state")
        }
    }

    private func ask() async throws -> VouchRequest.Answer? {
        func remove(_ name: String) -> Bool { unlink("\(directory)/\(name)") == 0 }
        for name in VouchRequest.Answer.allCases.map(\.rawValue) + [VouchRequest.fileName] { _ = remove(name) }
        let file = open("\(directory)/\(VouchRequest.fileName)", O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        if file < 0 { try fail("cannot write to \(directory): \(String(cString: strerror(errno)))") }
        close(file)
        defer { _ = remove(VouchRequest.fileName) }
        var answer: VouchRequest.Answer?
        _ = try await Polling.wait(seconds: Self.answerSeconds) {
            answer = VouchRequest.Answer.allCases.first { remove($0.rawValue) }
            return answer != nil || Task.isCancelled
        }
        return answer
    }

    private func fail(_ reason: String) throws {
        fflush(nil)
        printError(reason)
        throw ExitCode.failure
    }
}

enum Confirmation {
    /// Asks on the terminal. Only `yes` agrees.
    static func ask(_ question: String) -> Bool {
        print("\(question) (yes/no)", terminator: " ")
        fflush(nil)
        return readLine()?.lowercased() == "yes"
    }
}

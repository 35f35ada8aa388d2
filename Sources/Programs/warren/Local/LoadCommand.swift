import AMQPClient
import ArgumentParser
import FaultProbes
import Foundation
import LocalCluster
import Primitives

struct LoadCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "load", abstract: "Switches a light, checked load on or off, or shows what it has seen.",
        discussion: """
            The load publishes \(CheckedLoad.rate) persistent messages per second to the queue '\(LocalLoad.queue)', \
            consumes them, and compares the confirmed messages with the delivered ones. The exit status of off and \
            status is 1 if a confirmed message is missing.

            A message is delivered again if its acknowledgement was lost, or if the publisher has resent it for lack \
            of a confirm. In a long outage, it resends up to 1,000 messages on every new connection. The load \
            also consumes any other messages in its queue.
            """)

    enum Action: String, ExpressibleByArgument, CaseIterable {
        case on, off, status
    }

    @Argument(help: "What to do.")
    var action = Action.status

    @OptionGroup var format: FormatOption

    @Flag(help: .private)
    var serve = false

    func run(on cluster: Cluster) async throws {
        let load = LocalLoad(cluster)
        guard !serve else { return try await load.serve() }
        if action == .on { try load.start() }
        if action == .off { try cluster.load.stop() }
        let isOn = cluster.load.isRunning
        guard let totals = load.totals else {
            return Output.say(format.isJSON ? #"{"running":false}"# : "The load is off.")
        }
        if format.isJSON {
            Output.say(totals.json(isRunning: isOn))
        } else if action == .on {
            Output.say(
                "The load is on: \(CheckedLoad.rate) messages per second through the queue '\(LocalLoad.queue)'.")
        } else {
            Output.say("The load is \(isOn ? "on" : "off"). \(totals.account(isRunning: isOn))")
            let recent = isOn ? ", and \(totals.recentWaitText) in the last two seconds" : ""
            Output.say("The longest wait for a confirm was \(totals.longestWaitText)\(recent).")
        }
        if action != .on && totals.lost + (isOn ? 0 : totals.pending) > 0 { throw ExitCode.failure }
    }
}

/// The background process of the load, and the file in which it keeps its totals.
struct LocalLoad {
    /// The load discards other messages in its queue, so that must not be one of the user's.
    static let queue = "warren.load"

    private let cluster: Cluster

    init(_ cluster: Cluster) { self.cluster = cluster }

    private var file: String { cluster.loadTotals }

    var totals: LoadTotals? { Files.bytes(file).flatMap { try? JSONDecoder().decode(LoadTotals.self, from: Data($0)) } }

    /// Returns once the first message has been delivered.
    func start() throws {
        guard !cluster.load.isRunning else { return }
        guard try cluster.requireMembers().contains(where: \.isRunning) else {
            throw LocalFailure.failed("no node is running; start them with \(Invocation.local("up"))")
        }
        try Files.remove(file)
        try cluster.load.start(["local", "load", "--serve"], in: cluster)
        Interruption.poll(for: .seconds(20)) { totals?.delivered ?? 0 > 0 || !cluster.load.isRunning }
        guard totals?.delivered ?? 0 == 0 else { return }
        try cluster.load.stop()
        throw LocalFailure.failed("the load got no message through; see \(cluster.load.log)")
    }

    func serve() async throws {
        Interruption.trap()
        let addresses = try ClientSettings.list(
            urls: try cluster.requireMembers().map(\.amqpURL).joined(separator: ","))
        Interruption.poll(for: .seconds(5)) { cluster.load.isThisProcess }
        try await CheckedLoad.run(queue: LocalLoad.queue, addresses: addresses) { totals in
            guard cluster.load.isThisProcess else { return false }
            try Files.write(String(decoding: try JSONEncoder().encode(totals), as: UTF8.self), to: file)
            return Interruption.take() == nil
        }
    }

    /// Waits until the load is served again after a fault that has just begun, and says how that went.
    func describeRecovery() -> String? {
        guard cluster.load.isRunning, let before = totals else { return nil }
        // The totals file is up to 100 ms old, so its next increase may include confirms from before the fault.
        let enough = before.confirmed + UInt64(CheckedLoad.rate / 2)
        let isServed = Interruption.poll(for: .seconds(5)) { totals?.confirmed ?? 0 >= enough }
        guard isServed, let after = totals else { return "The load has had no confirms for 5 s." }
        return "The load waited at most \(after.recentWaitText) for a confirm. \(after.account(isRunning: true))"
    }
}

import ArgumentParser
import FaultProbes
import LocalCluster

struct DemoCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "demo",
        abstract: "Starts three nodes, kills and freezes a queue's leader under load, and checks every message.",
        discussion: """
            It prints how long the queue was unavailable, and writes an HTML report. The local cluster keeps running \
            afterwards, with a light load and the page of 'warren local ui', which show the effect of further \
            faults. The load ends when nobody has looked at it for ten minutes. A running cluster is restarted \
            first, and keeps its queues. See 'warren local --help' for its directory and ports.
            """)

    func run(on cluster: Cluster) async throws {
        let size = cluster.members.count
        guard size == 0 || size >= 3 else {
            throw LocalFailure.failed(
                "a failover needs three nodes, and the local cluster has \(size); add nodes with "
                    + "\(Invocation.local("up --nodes 3")), or remove it with \(Invocation.local("down --delete"))")
        }
        try PortCheck(cluster).run(for: cluster.members)
        let nodes = size > 3 ? "\(size)" : "three"
        Output.say("Starting \(nodes) nodes, and failing a queue's leader at 1,000 messages per second.\n")
        try await Shutdown(cluster).stop()
        let cluster = try await Startup().run(on: cluster)
        try await measure(cluster)
        // The UI starts after the measurement, which its relay would slow down, and before the load, because inserting
        // the relay restarts the nodes.
        MeasuringOutput.status("starting the live view")
        let ui = LocalUI(cluster)
        do { try await ui.start(isQuiet: true) } catch LocalFailure.failed(let reason) {
            Output.warn("continuing without the live view: \(reason)")
        }
        try Files.remove(cluster.loadCheckpoint)
        try LocalLoad(cluster).start(needsViewer: true)
        MeasuringOutput.status("")
        if cluster.ui.isRunning { Output.say("Live view, with buttons for faults: \(ui.url)") }
        Output.say("Clients: \(cluster.members[0].amqpURL)   Console: \(cluster.members[0].httpURL)")
        printSuggestions()
    }

    private func measure(_ cluster: Cluster) async throws {
        MeasuringOutput.status("waiting for a quiet machine")
        try await MachineLoad.awaitQuiet(seconds: 3)
        var failover = try FailoverCommand.parse([
            "--fault", "kill,pause", "--warmup", "0.5", "--report", cluster.report,
        ])
        failover.demoTrials.value = [.kill: 3, .pause: 1]
        do {
            try await failover.run()
        } catch let code as ExitCode where code.rawValue != 130 {
            throw LocalFailure.failed(
                "the failover test failed (see above); the nodes' logs are in \(cluster.directory)/node-*/log")
        } catch let code as ExitCode {
            Output.warn("interrupted; the nodes keep running until \(Invocation.local("down"))")
            throw code
        }
    }

    private func printSuggestions() {
        Output.say("\nThe cluster keeps running under a light, checked load. Things to try:")
        let hints = [
            (Invocation.chaos("kill-leader \(LocalLoad.queue)"), "kill the leader of the load's queue"),
            (Invocation.chaos("heal"), "restart that node"),
            (Invocation.local("status"), "show the nodes and queues"),
            (Invocation.local("load"), "count the messages"),
            (Invocation.local("down"), "stop everything; --delete removes the files"),
        ]
        let width = hints.map(\.0.count).max() ?? 0
        for (command, effect) in hints {
            Output.say("   \(command)\(String(repeating: " ", count: width - command.count))   \(effect)")
        }
    }
}

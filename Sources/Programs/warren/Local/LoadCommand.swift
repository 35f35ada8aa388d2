import ArgumentParser
import FaultProbes
import LocalCluster

struct LoadCommand: LocalSubcommand {
    private static let (rate, backlog) = (Int(LoadShape.light.rate), LoadShape.light.backlog)

    static let configuration = CommandConfiguration(
        commandName: "load", abstract: "Switches a light, checked load on or off, or shows what it has seen.",
        discussion: """
            The load publishes \(rate) persistent messages per second to the queue '\(LocalLoad.queue)', \
            consumes them, and compares the confirmed messages with the delivered ones. The consumer stays \
            \(backlog) messages behind, so that these are at risk in every fault. Only off, which waits \
            for them, gives a final verdict. The exit status of off and status is 1 if a confirmed message is \
            missing, reordered, corrupt, or duplicated without a reason.

            A load that the demo or the UI has started ends when nobody has looked at it for ten minutes.

            A message is delivered again if its acknowledgement was lost, or if the publisher has resent it for lack \
            of a confirm. In a long outage, it resends up to 1,000 messages on every new connection. The load \
            also consumes any other messages in its queue. It counts from zero each time that it is switched on, \
            unless 'warren local ui' is running.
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
        load.switches.recordViewerRequest()
        if action == .on { try load.start(needsViewer: false) }
        if action == .off { try cluster.load.stop() }
        let isOn = cluster.load.isRunning
        guard let totals = load.totals else {
            return Output.say(format.isJSON ? #"{"running":false}"# : "The load is off.")
        }
        if format.isJSON {
            Output.say(totals.json(isRunning: isOn, isPaused: load.switches.isPaused))
        } else if action == .on {
            Output.say("The load is on: \(Self.rate) messages per second through the queue '\(LocalLoad.queue)'.")
        } else {
            let state = !isOn ? "off" : load.switches.isPaused ? "paused" : "on"
            Output.say("The load is \(state). \(totals.account(isRunning: isOn))")
            let recentWaitClause =
                isOn && totals.recentWait > 0 ? ", and \(totals.recentWaitText) for a recent one" : ""
            Output.say("The longest client wait was \(totals.longestWaitText)\(recentWaitClause).")
            if let remark = totals.buildRemark { Output.say(remark) }
        }
        let isClean = totals.lost == 0 && totals.violations.isEmpty && (isOn || totals.pending == 0)
        if action != .on && !isClean { throw ExitCode.failure }
    }
}

import ArgumentParser
import FaultProbes

struct ComparedClusterOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "AMQP addresses of another cluster on this machine, such as RabbitMQ, to measure with the same client.",
            valueName: "url[,url…]"), transform: AMQPAddresses.parse)
    var compare: AMQPAddresses?

    @Option(
        help: ArgumentHelp(
            "Management API addresses of its nodes, in the same order. They are used to find the leader's process.",
            valueName: "url[,url…]"))
    var compareNode: NodeList?

    @Option(help: ArgumentHelp("Like --stream-protocol, for that cluster.", valueName: "host:port[,host:port…]"))
    var compareStreamProtocol: HostPortAddresses?

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp("Like --leader-command; an alternative to --compare-node.", valueName: "word"))
    var compareLeaderCommand: [String] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp(
            "Command that starts one of its nodes after kill or stop. The node's number and 'start' are appended.",
            valueName: "word"))
    var compareRestartCommand: [String] = []

    @Option(parsing: .upToNextOption, help: ArgumentHelp("Like --fault-command, for that cluster.", valueName: "word"))
    var compareFaultCommand: [String] = []

    func validate() throws {
        guard let compare else {
            let commands = compareLeaderCommand + compareRestartCommand + compareFaultCommand
            if compareNode != nil || compareStreamProtocol != nil || !commands.isEmpty {
                throw ValidationError("The --compare-… options require --compare.")
            }
            return
        }
        guard (compareNode != nil) == compareLeaderCommand.isEmpty else {
            throw ValidationError("--compare requires either --compare-node or --compare-leader-command.")
        }
        if let compareNode, compareNode.addresses.count != compare.addresses.count {
            throw ValidationError("--compare and --compare-node must each list every node, in the same order.")
        }
    }

    func options(like primaryOptions: FailoverOptions) -> FailoverOptions? {
        guard let compare else { return nil }
        var options = primaryOptions
        options.isCompared = true
        options.addresses = compare.addresses
        options.streamAddresses = compareStreamProtocol?.settings(like: compare) ?? []
        options.leaderCommand = compareLeaderCommand
        options.restartCommand = compareRestartCommand
        options.faultCommand = compareFaultCommand
        options.observer = nil
        options.network = nil
        options.zones = []
        options.disturbances = { [] }
        options.directory = compareNode.map { ClusterObserver($0.addresses, as: compare.addresses[0]) }
        return options
    }
}

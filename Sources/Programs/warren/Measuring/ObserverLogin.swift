import AMQPClient
import ArgumentParser
import FaultProbes

struct ObserverLogin: ParsableArguments {
    @Option(help: "User with the monitoring tag, for reading the nodes' events and timelines.")
    var user = "guest"

    @Option(help: "Password of that user.")
    private var password = "guest"

    @Option(
        help: ArgumentHelp("A file whose first line is used instead of --password.", valueName: "file"),
        transform: PasswordInput.firstLine(ofFile:))
    private var passwordFile: String?  // The password itself, read from the file.

    func observer(of nodes: NodeList) -> ClusterObserver {
        ClusterObserver(nodes.addresses, as: ClientSettings(user: user, password: passwordFile ?? password))
    }
}

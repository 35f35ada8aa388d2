import ArgumentParser

struct ObserverLogin: ParsableArguments {
    @Option(help: "User with a management tag, for reading the nodes' event journals. Timelines need monitoring.")
    var user = "guest"

    @Option(help: "Password of that user.")
    private var password = "guest"

    @Option(
        help: ArgumentHelp("A file whose first line is used instead of --password.", valueName: "file"),
        transform: PasswordInput.firstLine(ofFile:))
    private var passwordFile: String?  // The password itself, read from the file.

    func observer(of nodes: NodeList) -> FailoverObserver {
        FailoverObserver(addresses: nodes.addresses, user: user, password: passwordFile ?? password)
    }
}

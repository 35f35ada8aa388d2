/// The node addresses and the login from environment variables. An empty variable counts as unset.
package struct ClientEnvironment: Sendable {
    package static let variables = ["WARREN_NODE", "WARREN_USER", "WARREN_PASSWORD_FILE"]

    /// The text of `WARREN_NODE`, which may be invalid.
    package let nodes: String?
    package private(set) var user: String?
    package private(set) var passwordFile: String?
    /// Whether the variables' login is not used, because the command addresses nodes that `WARREN_NODE` does not list.
    package private(set) var withholdsLogin = false

    /// Keeps only the parts of the login that are meant for the nodes and the user that the command's options name.
    package init(_ variables: [String: String], givenNodes: [NodeAddress]?, givenUser: String?) {
        let values = variables.filter { !$0.value.isEmpty }
        let (environmentUser, environmentPasswordFile) = (values["WARREN_USER"], values["WARREN_PASSWORD_FILE"])
        nodes = values["WARREN_NODE"]
        if let givenNodes, let nodes, !Set(givenNodes).isSubset(of: NodeAddress.list(nodes) ?? []) {
            withholdsLogin = environmentUser != nil || environmentPasswordFile != nil
        } else if givenUser == nil || environmentUser == nil || givenUser == environmentUser {
            user = environmentUser
            passwordFile = environmentPasswordFile
        }
    }
}

import AMQPClient
import ArgumentParser
import Glibc
import Primitives

/// The options with which `warren measure` reaches another cluster than the local one.
struct MeasuredAddresses: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "AMQP 0-9-1 addresses of the nodes, or of a load balancer. (default: the local cluster)",
            valueName: "url[,url…]"))
    var amqp: String?

    @Option(
        help: ArgumentHelp(
            "A file whose first line is the password for addresses that have none. Without it, a terminal asks.",
            valueName: "file"), transform: PasswordInput.firstLine(ofFile:))
    private var passwordFile: String?  // The password itself, read from the file.

    @Option(help: ArgumentHelp("For amqps://, trust the certificates in this PEM file.", valueName: "file"))
    private var cacert: String?

    func validate() throws {
        guard amqp != nil || passwordFile == nil && cacert == nil else {
            throw ValidationError("--password-file and --cacert need --amqp.")
        }
    }

    /// Nil for the local cluster.
    func settings() throws -> [ClientSettings]? {
        guard let amqp else { return nil }
        var addresses: [ClientSettings]
        do {
            addresses = try AMQPAddresses.parse(amqp, tls: cacert.map { try ClientTLS(authorities: $0) }).addresses
        } catch {
            throw ValidationError("--amqp: \(error)")
        }
        // An address without a password gets the default password, which is valid only for the default user.
        let defaults = ClientSettings()
        let omitsDefaultPassword = !amqp.contains(":\(defaults.password)@")
        let indicesWithoutPassword = addresses.indices.filter {
            omitsDefaultPassword && addresses[$0].password == defaults.password
        }
        var password = passwordFile
        if password == nil, isatty(STDIN_FILENO) == 1,
            let user = indicesWithoutPassword.map({ addresses[$0].user }).first(where: { $0 != defaults.user })
        {
            password = getpass("Password of \(user): ").map { String(cString: $0) }
        }
        for index in indicesWithoutPassword { addresses[index].password = password ?? defaults.password }
        return addresses
    }
}

import ArgumentParser
import CPlatform
import Gateway
import Glibc
import Logging
import ServiceLifecycle
import Settings
import Topology
import UnixSignals

struct ServerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "server", abstract: "Runs a node.")

    @OptionGroup var sources: ConfigurationSources

    func run() async throws {
        // A certificate renewal may send SIGHUP during a long startup, which must not kill the node. The certificate
        // files are watched once the node has started.
        signal(SIGHUP, SIG_IGN)
        warren_restore_process_name(CommandLine.arguments[0])
        if let reason = PasswordAlgorithm.sha256.failure {
            throw ConfigurationError(
                "libcrypto cannot compute SHA-256, which is required for passwords and the cluster secret "
                    + "(\(reason)). Activate the default provider in OpenSSL's configuration; see OPENSSL_CONF")
        }
        let configuration = try sources.load()
        let logger = try Logger.forServer(configuration)
        // The log is flushed first, so that a startup error is printed after the lines that preceded it.
        defer { LogThread.finishAll() }
        for warning in configuration.warnings { logger.warning("\(warning)") }
        let group = ServiceGroup(
            configuration: .init(
                services: [.init(service: Server(configuration, logger: logger))],
                gracefulShutdownSignals: [.sigterm, .sigint], logger: logger))
        try await group.run()
    }
}

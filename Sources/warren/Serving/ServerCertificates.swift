import Gateway
import Logging
import Management
import NIOCore
import Settings
import UnixSignals

/// The certificates of a server, read before anything listens and again whenever they may have changed.
struct ServerCertificates {
    /// For AMQPS; nil without it.
    let clients: TLSCertificates?
    /// For HTTPS; nil without it.
    let management: TLSCertificates?
    /// For the way between the nodes; nil for plain text.
    let peers: TLSCertificates?

    init(_ configuration: ServerConfiguration) throws(ConfigurationError) {
        clients = configuration.amqps.addresses.isEmpty ? nil : try TLSCertificates(configuration.tls)
        management = configuration.secureManagement == nil ? nil : try TLSCertificates(configuration.managementTLS)
        peers = configuration.encryptsPeers ? try TLSCertificates(configuration.peerTLS) : nil
    }

    var all: [TLSCertificates] { [clients, management, peers].compactMap { $0 } }

    /// Where the management API is served.
    func managementListeners(_ configuration: ServerConfiguration) -> [ManagementListener] {
        var listeners = configuration.plainManagement.map { [ManagementListener(address: $0.forOneSocket)] } ?? []
        if let address = configuration.secureManagement, let management {
            listeners.append(ManagementListener(address: address.forOneSocket, certificates: management))
        }
        return listeners
    }

    /// Reads the files every few seconds, and at once at SIGHUP; returns when the task is cancelled.
    func watch(_ hangups: UnixSignalsSequence, on eventLoop: any EventLoop, logger: Logger) async {
        for certificates in all { certificates.watch(on: eventLoop, logger: logger) }
        for await _ in hangups {
            for certificates in all { certificates.reload(logger: logger) }
        }
    }
}

import AMQP10Server
import AMQPServer
import Gateway
import Logging
import MQTTServer
import Management
import NIOCore
import NodeRuntime
import STOMPServer
import Settings
import StreamServer
import UnixSignals

/// The certificates of a server, read before anything listens and again whenever they may have changed.
struct ServerCertificates {
    /// For the client listeners, by the section of their settings.
    private var clients: [String: TLSCertificates] = [:]
    /// For HTTPS; nil without it.
    let management: TLSCertificates?
    /// For the way between the nodes; nil for plain text.
    let peers: TLSCertificates?

    init(_ configuration: ServerConfiguration) throws(ConfigurationError) {
        management = configuration.secureManagement == nil ? nil : try TLSCertificates(configuration.managementTLS)
        peers = configuration.encryptsPeers ? try TLSCertificates(configuration.peerTLS) : nil
        for listener in configuration.clientListeners {
            guard let options = listener.tls, clients[options.section] == nil else { continue }
            clients[options.section] = try TLSCertificates(options)
        }
    }

    var all: [TLSCertificates] {
        clients.sorted { $0.key < $1.key }.map(\.value) + [management, peers].compactMap { $0 }
    }

    /// Where clients are served, and whether the node must stop if the address cannot be bound.
    func clientListeners(_ configuration: ServerConfiguration) -> [(description: ListenerDescription, isRequired: Bool)]
    {
        configuration.clientListeners.map { listener in
            let adapter: any ProtocolAdapter.Type =
                switch listener.clientProtocol {
                case .stomp: STOMPConnection.self
                case .mqtt: MQTTConnection.self
                case .stream: StreamConnection.self
                case .amqp091, .amqp10, .http: ClientConnection.self
                }
            let others: [any ProtocolAdapter.Type] = listener.clientProtocol == .amqp091 ? [AMQP10Connection.self] : []
            var description = ListenerDescription(listener.address, adapter, sharedWith: others)
            description.expectsProxyHeader = listener.expectsProxyHeader
            description.webSocket = listener.webSocket
            description.certificates = listener.tls.flatMap { clients[$0.section] }
            return (description, listener.isRequired)
        }
    }

    /// Where the management API is served.
    func managementListeners(_ configuration: ServerConfiguration) -> [ManagementListener] {
        let hosts = configuration.managementOptions.metricsHosts
        var listeners: [ManagementListener] = []
        if let address = configuration.plainManagement {
            listeners.append(ManagementListener(address: address.forOneSocket, metricsHosts: hosts.plain))
        }
        if let address = configuration.secureManagement, let management {
            listeners.append(
                ManagementListener(address: address.forOneSocket, certificates: management, metricsHosts: hosts.secure))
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

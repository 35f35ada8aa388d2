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

/// A server's TLS certificates. They are loaded before any listener opens, and reloaded when they may have changed.
struct ServerCertificates {
    /// The certificates of the client listeners, by configuration section.
    private var clients: [String: TLSCertificates] = [:]
    let management: TLSCertificates?
    let metrics: TLSCertificates?
    let peers: TLSCertificates?

    init(_ configuration: ServerConfiguration) throws(ConfigurationError) {
        management = configuration.secureManagement == nil ? nil : try TLSCertificates(configuration.managementTLS)
        metrics = try configuration.metricsListeners.secure.map { _ throws(ConfigurationError) in
            try TLSCertificates(configuration.metricsListeners.tls)
        }
        peers = configuration.hasPeerCertificate ? try TLSCertificates(configuration.peerTLS) : nil
        for listener in configuration.clientListeners {
            guard let options = listener.tls, clients[options.section] == nil else { continue }
            clients[options.section] = try TLSCertificates(options)
        }
    }

    var all: [TLSCertificates] {
        clients.sorted { $0.key < $1.key }.map(\.value) + [management, metrics, peers].compactMap { $0 }
    }

    /// Returns the client listeners. The node must stop if it cannot bind a required one.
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
            let sharedAdapters: [any ProtocolAdapter.Type] =
                listener.clientProtocol == .amqp091 ? [AMQP10Connection.self] : []
            var description = ListenerDescription(listener.address, adapter, sharedWith: sharedAdapters)
            description.expectsProxyHeader = listener.expectsProxyHeader
            description.webSocket = listener.webSocket
            description.certificates = listener.tls.flatMap { clients[$0.section] }
            return (description, listener.isRequired)
        }
    }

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

    func metricsListeners(_ configuration: ServerConfiguration) -> [ManagementListener] {
        [(configuration.metricsListeners.plain, nil), (configuration.metricsListeners.secure, metrics)].compactMap {
            address, certificates in
            address.map { ManagementListener(address: $0.forOneSocket, certificates: certificates) }
        }
    }

    /// Reloads the certificates every few seconds and on SIGHUP, until the task is cancelled.
    func watch(_ hangups: UnixSignalsSequence, on eventLoop: any EventLoop, logger: Logger) async {
        for certificates in all { certificates.watch(on: eventLoop, logger: logger) }
        for await _ in hangups {
            for certificates in all { certificates.reload(logger: logger) }
        }
    }
}

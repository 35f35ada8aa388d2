package import Gateway

package struct ConfiguredListener: Hashable, Sendable {
    package var address: ListenAddress
    package var clientProtocol: ClientProtocol
    package var expectsProxyHeader: Bool
    /// Nil for plain text.
    package var tls: TLSOptions?
    package var webSocket: WebSocketOptions?

    package var kind: ListenerKind {
        ListenerKind(clientProtocol: clientProtocol, isEncrypted: tls != nil, isWebSocket: webSocket != nil)
    }

    /// Whether the node must not run without this listener. Earlier releases accepted and ignored the keys of the other
    /// listeners, so a problem with those is only a warning.
    package var isRequired: Bool { clientProtocol == .amqp091 && webSocket == nil }
}

/// The listeners of one protocol over TCP, such as `listeners.*` or `stomp.listeners.*`.
package struct TCPListeners: Hashable, Sendable {
    package var plain = NamedListeners()
    package var encrypted = NamedListeners()
    var expectsProxyHeader = false
}

/// The listeners of one protocol over WebSocket: `web_stomp.*`, `web_mqtt.*` or `web_amqp.*`.
struct WebListeners: Hashable, Sendable {
    /// A listener whose host and port have separate keys.
    struct Endpoint: Hashable, Sendable {
        var host = ListenAddress.everywhere
        var port: Int?
        /// `listener = none` was given.
        var isOff = false

        func address(defaultPort: Int? = nil) -> ListenAddress? {
            isOff ? nil : (port ?? defaultPort).map { ListenAddress(host: host, port: $0) }
        }
    }

    var plain = Endpoint()
    var encrypted = Endpoint()
    var tls: TLSOptions
    var options: WebSocketOptions
    var expectsProxyHeader = false
}

/// The client listeners. Only AMQP 0-9-1 has a listener by default, so that an upgrade opens no port by itself.
package struct ClientListeners: Hashable, Sendable {
    package var amqp = TCPListeners(plain: NamedListeners(ListenAddress(host: ListenAddress.everywhere, port: 5_672)))
    var stomp = TCPListeners()
    var stream = TCPListeners()
    var mqtt = TCPListeners()
    var webMQTT = WebListeners(
        tls: TLSOptions(section: "web_mqtt.ssl"),
        options: WebSocketOptions(subprotocols: ["mqtt", "mqttv3.1"], prefersText: false))
    var webSTOMP = WebListeners(
        tls: TLSOptions(section: "web_stomp.ssl"),
        options: WebSocketOptions(subprotocols: ["v12.stomp", "v11.stomp", "v10.stomp"], prefersText: true))
    var webAMQP = WebListeners(
        tls: TLSOptions(section: "web_amqp.ssl"), options: WebSocketOptions(subprotocols: ["amqp"], prefersText: false))
    /// `enabled_plugins`: a plugin's protocol has RabbitMQ's default listener.
    var plugins: Set<String> = []
    /// The warnings of the sections, such as `stomp`, whose listeners stay closed because of an invalid setting.
    var disabledSections: [String: String] = [:]
    /// Single listeners that stay closed, for example because their port is taken.
    var closed: Set<ConfiguredListener> = []

    /// - Parameter tls: `ssl_options`.
    func all(tls: TLSOptions) -> [ConfiguredListener] {
        let disabledSections = Set(disabledSections.keys)
        var stomp = stomp
        let hasWebSTOMP = !plugins.isDisjoint(with: ["rabbitmq_web_stomp", "rabbitmq_web_stomp_examples"])
        // RabbitMQ's Web STOMP plugin depends on its STOMP plugin, and enables it.
        if !stomp.plain.isConfigured && (hasWebSTOMP || plugins.contains("rabbitmq_stomp")) {
            stomp.plain = NamedListeners(ListenAddress(host: ListenAddress.everywhere, port: 61_613))
        }
        var listeners = amqp.listeners(.amqp091, tls: tls)
        if !disabledSections.contains("stomp") {
            listeners += stomp.listeners(.stomp, tls: tls)
            if !disabledSections.contains("web_stomp") {
                listeners += webSTOMP.listeners(.stomp, defaultPort: hasWebSTOMP ? 15_674 : nil)
            }
        }
        if !disabledSections.contains("web_amqp") {
            listeners += webAMQP.listeners(.amqp091, defaultPort: plugins.contains("rabbitmq_web_amqp") ? 15_678 : nil)
        }
        if !disabledSections.contains("stream") {
            var stream = stream
            // RabbitMQ's stream management plugin depends on its stream plugin, and enables it.
            if !stream.plain.isConfigured, !plugins.isDisjoint(with: ["rabbitmq_stream", "rabbitmq_stream_management"])
            {
                stream.plain = NamedListeners(ListenAddress(host: ListenAddress.everywhere, port: 5_552))
            }
            listeners += stream.listeners(.stream, tls: tls)
        }
        if disabledSections.isDisjoint(with: ["mqtt", ServerConfiguration.anonymousLoginSection]) {
            listeners += mqttListeners(tls: tls)
        }
        return listeners.filter { !closed.contains($0) }
    }

    private func mqttListeners(tls: TLSOptions) -> [ConfiguredListener] {
        var mqtt = mqtt
        let hasWebMQTT = !plugins.isDisjoint(with: ["rabbitmq_web_mqtt", "rabbitmq_web_mqtt_examples"])
        // RabbitMQ's Web MQTT plugin depends on its MQTT plugin, and enables it.
        if !mqtt.plain.isConfigured && (hasWebMQTT || plugins.contains("rabbitmq_mqtt")) {
            mqtt.plain = NamedListeners(ListenAddress(host: ListenAddress.everywhere, port: 1_883))
        }
        let web = webMQTT.listeners(.mqtt, defaultPort: hasWebMQTT ? 15_675 : nil)
        return mqtt.listeners(.mqtt, tls: tls) + (disabledSections["web_mqtt"] == nil ? web : [])
    }
}

extension TCPListeners {
    fileprivate func listeners(_ clientProtocol: ClientProtocol, tls: TLSOptions) -> [ConfiguredListener] {
        (plain.addresses.map { ($0, nil) } + encrypted.addresses.map { ($0, tls) }).map {
            ConfiguredListener(
                address: $0, clientProtocol: clientProtocol, expectsProxyHeader: expectsProxyHeader, tls: $1)
        }
    }
}

extension WebListeners {
    fileprivate func listeners(_ clientProtocol: ClientProtocol, defaultPort: Int?) -> [ConfiguredListener] {
        [(plain.address(defaultPort: defaultPort), nil), (encrypted.address(), tls)].compactMap { address, tls in
            address.map {
                ConfiguredListener(
                    address: $0, clientProtocol: clientProtocol, expectsProxyHeader: expectsProxyHeader, tls: tls,
                    webSocket: options)
            }
        }
    }
}

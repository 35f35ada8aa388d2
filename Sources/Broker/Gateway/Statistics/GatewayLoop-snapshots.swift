import AMQP

// What the management API lists of the clients of one event loop.
extension GatewayLoop {
    package var clientsByProtocol: ByProtocol<ClientTotals> {
        var totals = ByProtocol(repeating: ClientTotals())
        if let bridge { totals[.mqtt] = bridge.clientTotals }
        for connection in connections.values where connection.isVisibleInManagement {
            totals[connection.clientProtocol].connections += 1
        }
        for channel in channels.values where channel.connection.isVisibleInManagement && !channel.hasLostClient {
            let clientProtocol = channel.connection.clientProtocol
            totals[clientProtocol].channels += 1
            totals[clientProtocol].consumers += channel.consumerCount
            totals[clientProtocol].publishers += channel.streams?.publisherCount ?? 0
            if channel.publisher.publishedCount > 0 { totals[clientProtocol].publishers += 1 }
        }
        return totals
    }

    package var clientTotals: ClientTotals { clientsByProtocol.values.reduce(ClientTotals(), +) }

    /// The matching connections, in the order of their IDs. Without a filter, those that are not listed are included.
    package func connectionSnapshots(_ filter: ClientFilter? = nil) -> [ConnectionSnapshot] {
        connections.values.filter { filter?.matches($0) ?? true }.sorted { $0.id < $1.id }.map(\.snapshot)
    }

    package func connectionBytes() -> [ConnectionBytes] {
        connections.values.map {
            ConnectionBytes(
                endpoints: $0.endpoints, vhost: $0.vhost, received: $0.receivedBytes, sent: $0.output.sentBytes)
        }
    }

    func channelsInOrder(_ filter: ClientFilter?) -> [GatewayChannel] {
        channels.values.filter { !$0.hasLostClient && filter?.matches($0.connection) ?? true }.sorted {
            $0.serial < $1.serial
        }
    }

    /// The channels of the matching connections, in the order in which they were opened.
    package func channelSnapshots(_ filter: ClientFilter? = nil) -> [ChannelSnapshot] {
        channelsInOrder(filter).map(\.snapshot)
    }

    package func streamConsumerSnapshots() -> [ConsumerSnapshot] {
        channels.values.flatMap { channel in
            channel.subscriptions.consumers.filter { $0.feed != nil }.map(\.snapshot)
                + (channel.streams?.consumerSnapshots ?? [])
        }
    }

    package func consumerSnapshots(_ filter: ClientFilter = ClientFilter()) -> [ConsumerSnapshot] {
        channelsInOrder(filter).flatMap { channel in
            channel.subscriptions.consumers.map(\.snapshot)
                + (channel.streams?.consumerSnapshots ?? [])
        }
    }

    package func streamPublisherSnapshots(_ filter: ClientFilter = ClientFilter()) -> [StreamPublisherSnapshot] {
        channelsInOrder(filter).flatMap { channel in
            channel.streams?.publisherSnapshots ?? []
        }
    }

    package var clientSums: ClientSums {
        var sums = statistics.closedClients
        for connection in connections.values {
            sums.addBytes(received: connection.receivedBytes, sent: connection.output.sentBytes)
        }
        for channel in channels.values where channel.connection.isVisibleInManagement && !channel.hasLostClient {
            sums.add(channel.snapshot(of: ClientIdentity()))
        }
        return sums
    }
}

extension GatewayConnection {
    /// A connection outlives its socket while its last publishes wait, but its client no longer exists.
    var isVisibleInManagement: Bool { !output.hasLostSocket }

    package var identity: ClientIdentity {
        var client = ClientIdentity()
        client.connectionName = endpoints.name
        if case .string(let name)? = clientProperties["connection_name"] { client.providedName = name }
        client.protocolName =
            (endpoints.isWebSocket ? "Web " : "") + (adapter?.protocolName ?? clientProtocol.displayName)
        client.user = user
        client.vhost = vhost
        (client.peerHost, client.peerPort) = (endpoints.peerHost, endpoints.peerPort)
        return client
    }

    /// The container ID of an AMQP 1.0 client, which JMS calls the client ID.
    package var containerID: String? { clientProtocol == .amqp10 ? clientProperties["container_id"]?.text : nil }

    var snapshot: ConnectionSnapshot {
        var snapshot = ConnectionSnapshot(client: identity)
        snapshot.host = endpoints.host
        snapshot.port = endpoints.port
        snapshot.isEncrypted = endpoints.isEncrypted
        snapshot.state = isOpen ? (isAlarmed ? "blocked" : "running") : phase == .closing ? "closing" : "starting"
        snapshot.channels = isOpen ? 1 : 0
        snapshot.clientProperties = clientProperties
        snapshot.mechanism = mechanism
        snapshot.connectedAt = connectedAt
        snapshot.receivedBytes = receivedBytes
        snapshot.sentBytes = output.sentBytes
        adapter?.describe(&snapshot)
        return snapshot
    }
}

extension GatewayChannel {
    fileprivate var consumerCount: Int { subscriptions.consumerCount + (streams?.consumerCount ?? 0) }

    fileprivate var snapshot: ChannelSnapshot { snapshot(of: connection.identity) }

    func snapshot(of client: ClientIdentity) -> ChannelSnapshot {
        var snapshot = ChannelSnapshot(client: client, number: number)
        snapshot.isConfirming = publisher.mode == .confirming || streams != nil
        snapshot.consumers = consumerCount
        snapshot.unacknowledged = subscriptions.unacked.count
        snapshot.unconfirmed = publisher.confirms.unconfirmed + (streams?.unconfirmed ?? 0)
        snapshot.traffic = traffic
        if let transaction {
            let settlements = transaction.settlements.reduce(0) { $0 + $1.run.numbers.count }
            snapshot.uncommitted = (publisher.transaction.held.messages.count, settlements)
        }
        if publisher.pacer.isWaiting { snapshot.state = "flow" }
        adapter?.describe(&snapshot)
        return snapshot
    }
}

extension ClientFilter {
    func matches(_ connection: GatewayConnection) -> Bool {
        connection.isVisibleInManagement
            && matches(connection: connection.endpoints.name, vhost: connection.vhost, user: connection.user)
    }
}

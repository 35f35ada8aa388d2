import AMQP

// Notifies clients that their node is in a minority. Unlike during an alarm, the connection is still read, so that the
// client can close it.
extension GatewayConnection {
    static let minorityReason = "this node cannot reach a majority of the cluster"

    /// Whether the client could use another node. Excluded are management requests, which time out, MQTT clients,
    /// which the MQTT router disconnects itself, and a shovel's in-process connection, which cannot move.
    private var canUseOtherNode: Bool { !isManagementRequest && clientProtocol != .mqtt && !isPreauthenticated }

    /// Whether the client has to be told that its node cannot serve it.
    package var isInMinority: Bool { gateway.lease.status.isInMinority && canUseOtherNode }

    /// Whether the client is a shovel or a federation link of another Warren cluster. These wait for a blocked broker
    /// without a time limit, but try their next address when they are disconnected.
    private var isRemoteLink: Bool {
        clientProperties["product"] == "Warren" && clientProperties["connection_name"] != nil
    }

    /// Tells the client that its node has entered or left a minority. An adapter that announces blocking with a frame
    /// also calls this for a connection that opens while `isInMinority` is true.
    package func announceMinority() {
        guard canUseOtherNode else { return }
        heldInput.recheckWaiters()
        if isInMinority && gateway.configuration.closesConnectionsInMinority || isRefusedInMinority {
            shutDown(GatewayConnection.minorityReason)
        } else if limitsPublishersByCredit {
            announceAlarm()
        } else if isOpen && !isAlarmed {
            adapter?.alarmChanged(to: isInMinority ? GatewayConnection.minorityReason : nil)
        }
    }

    var isRefusedInMinority: Bool { isInMinority && isRemoteLink }
}

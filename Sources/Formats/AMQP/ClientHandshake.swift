import Primitives

/// The client's side of connection negotiation, which the client library and the shovels share.
package struct ClientHandshake: Sendable {
    package struct Options: Sendable {
        package var product = "Warren"
        package var connectionName = ""
        /// The capabilities to announce in addition to those that all of Warren's clients have.
        package var capabilities: [String] = []
        /// `PLAIN` or `EXTERNAL`, in order of preference.
        package var mechanisms = ["PLAIN"]
        package var user = ""
        package var password = ""
        package var virtualHost = "/"
        package var frameMax = UInt32.max
        package var heartbeatSeconds: UInt16 = 0
        package var acceptsShorterHeartbeat = true

        package init() {}
    }

    package enum Failure: Error {
        case noCommonMechanism
        case unexpectedMethod
    }

    private enum State { case awaitingStart, awaitingTune, awaitingOpen, done }

    private var state = State.awaitingStart
    package let options: Options
    package private(set) var serverProperties = FieldTable()
    package private(set) var channelMax = UInt16.max
    package private(set) var frameMax = FrameFormat.minimumMaximumSize
    /// The negotiated heartbeat interval; 0 for none.
    package private(set) var heartbeatSeconds: UInt16 = 0
    package private(set) var supportsLinks = false

    package init(_ options: Options) { self.options = options }

    package var isDone: Bool { state == .done }

    /// Handles a method of channel 0 other than `connection.close`, and returns the methods to send.
    package mutating func receive(_ method: Method) throws(Failure) -> [Method] {
        switch (state, method) {
        case (.awaitingStart, .connectionStart(let start)):
            serverProperties = start.serverProperties
            let offeredMechanisms = String(decoding: start.mechanisms).split(separator: " ")
            guard let mechanism = options.mechanisms.first(where: { offeredMechanisms.contains($0[...]) }) else {
                throw .noCommonMechanism
            }
            state = .awaitingTune
            return [.connectionStartOk(startOk(mechanism))]
        case (.awaitingTune, .connectionTune(let tune)):
            if tune.channelMax != 0 { channelMax = tune.channelMax }
            frameMax = tune.frameMax == 0 ? options.frameMax : min(tune.frameMax, options.frameMax)
            let longestHeartbeat = tune.heartbeat != 0 && options.acceptsShorterHeartbeat ? tune.heartbeat : .max
            heartbeatSeconds = min(options.heartbeatSeconds, longestHeartbeat)
            state = .awaitingOpen
            let tuneOk = ConnectionTuneOk(channelMax: channelMax, frameMax: frameMax, heartbeat: heartbeatSeconds)
            return [.connectionTuneOk(tuneOk), .connectionOpen(ConnectionOpen(virtualHost: options.virtualHost))]
        case (.awaitingOpen, .connectionOpenOk(let reply)):
            supportsLinks = reply.knownHosts == LinkFrame.capability
            state = .done
            return []
        default: throw .unexpectedMethod
        }
    }

    private func startOk(_ mechanism: String) -> ConnectionStartOk {
        var capabilities: FieldTable = [
            "publisher_confirms": true, "basic.nack": true, "consumer_cancel_notify": true, "connection.blocked": true,
            "exchange_exchange_bindings": true, "authentication_failure_close": true,
        ]
        for name in options.capabilities { capabilities[name] = true }
        let properties: FieldTable = [
            "product": .string(options.product), "platform": "Swift",
            "connection_name": .string(options.connectionName), "capabilities": .table(capabilities),
        ]
        let response = mechanism == "PLAIN" ? "\0\(options.user)\0\(options.password)" : ""
        return ConnectionStartOk(clientProperties: properties, mechanism: mechanism, response: Bytes(response))
    }
}

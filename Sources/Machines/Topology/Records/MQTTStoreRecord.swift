// A virtual host's MQTT sessions and retained messages are in a Raft group of its own, the *MQTT store*. It has a queue
// record, so that its replicas are placed, moved and recovered like those of a queue. Clients cannot see that record.
extension QueueRecord {
    /// Clients cannot declare a queue of this name.
    package static let mqttStoreName = "amq.mqtt-store"

    package var isMQTTStore: Bool { declaration.isMQTTStore }
}

extension QueueDeclaration {
    var isMQTTStore: Bool { name.hasSameBytes(as: QueueRecord.mqttStoreName) }
}

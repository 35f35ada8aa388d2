/// A virtual host: a name space of exchanges and queues.
package struct VirtualHostRecord: Hashable, Sendable {
    /// 1...255 bytes.
    package var name: String
    /// A free-text description of at most 4,096 bytes.
    package var text: String
    /// `default_queue_type` of RabbitMQ's metadata, the name of a `QueueType`; empty when not set.
    package var defaultQueueType: String

    package init(name: String, text: String = "", defaultQueueType: String = "") {
        self.name = name
        self.text = text
        self.defaultQueueType = defaultQueueType
    }
}

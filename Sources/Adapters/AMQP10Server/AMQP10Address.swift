/// What AMQP 1.0 addresses mean to Warren and RabbitMQ, for the shovels that use them.
package enum AMQP10Address {
    /// The address of an existing queue.
    package static func text(ofQueue name: String) -> String { Address.text(ofQueue: name) }

    /// The exchange of an address, and its routing key unless that is each message's subject. A queue is reached
    /// through the default exchange. Returns nil for an invalid address.
    package static func route(of text: String) -> (exchange: String, key: String?)? {
        (try? Address(text, acceptsV1: true))?.route
    }
}

/// What AMQP 1.0 addresses mean to Warren and RabbitMQ, for the shovels that use them.
package enum AMQP10Address {
    /// The address of an existing queue.
    package static func text(ofQueue name: String) -> String { Address.text(ofQueue: name) }
}

/// The settings that the AMQP 1.0 adapter reads. Frame sizes and idle timeouts follow `frame_max` and `heartbeat`.
package struct AMQP10Options: Sendable {
    package var sessionsPerConnection: UInt16 = 64
    package var linksPerSession: UInt32 = 256
    /// The user of a client that logs in with the mechanism ANONYMOUS or without SASL; nil refuses such clients.
    package var anonymousUser: String? = "guest"
    package var anonymousPassword = "guest"
    /// The virtual host of a client whose host name does not begin with `vhost:`.
    package var defaultVirtualHost = "/"
    /// Whether RabbitMQ's version 1 addresses and plain queue names are accepted. They declare missing queues.
    package var acceptsV1Addresses = true

    package init() {}
}

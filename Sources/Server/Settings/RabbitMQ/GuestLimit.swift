/// Why a new `guest` user is limited to loopback connections with `LoginOptions.loopbackTag`.
package enum GuestLimit: String, Sendable {
    /// This applies only to the default user.
    case definitions = "RabbitMQ creates no default user when it loads definitions"
    /// This applies to a `guest` from definitions or the HTTP API too.
    case hiddenDefaults = "a mount hides the defaults of RabbitMQ's image"
}

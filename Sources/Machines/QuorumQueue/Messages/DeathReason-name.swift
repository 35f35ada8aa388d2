extension DeathReason {
    /// RabbitMQ's name for the reason.
    package var name: String {
        switch self {
        case .rejected: "rejected"
        case .expired: "expired"
        case .maxlen: "maxlen"
        case .deliveryLimit: "delivery_limit"
        }
    }
}

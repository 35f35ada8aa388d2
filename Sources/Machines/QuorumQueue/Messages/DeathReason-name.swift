extension DeathReason {
    package var name: String {
        switch self {
        case .rejected: "rejected"
        case .expired: "expired"
        case .maxlen: "maxlen"
        case .deliveryLimit: "delivery_limit"
        }
    }
}

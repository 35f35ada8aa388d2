/// Why a message became a dead letter; the raw value is part of the snapshot and wire formats.
public enum DeathReason: UInt8, Hashable, Sendable, CaseIterable {
    case rejected = 1
    case expired = 2
    case maxlen = 3
    /// The message's delivery failed more often than the delivery limit allows.
    case deliveryLimit = 4

    package var name: String {
        switch self {
        case .rejected: "rejected"
        case .expired: "expired"
        case .maxlen: "maxlen"
        case .deliveryLimit: "delivery_limit"
        }
    }
}

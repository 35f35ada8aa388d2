import Primitives

extension GatewayLoop {
    /// The unit of `deliveryTime`, in milliseconds.
    static let deliveryTimeUnit: UInt64 = 100

    /// The time of the last tick in 32 bits, which every unacknowledged delivery stores. It wraps around after years.
    var deliveryTime: UInt32 {
        UInt32(truncatingIfNeeded: now.nanoseconds / (GatewayLoop.deliveryTimeUnit * 1_000_000))
    }
}

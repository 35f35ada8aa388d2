/// The IDs of message groups, which are hashes of the messages' group keys. Keys whose hashes collide share one group's
/// limits, but each key's messages stay in order.
public enum MessageGroup {
    /// The group of the messages that have no key. It has no concurrency limit.
    @inlinable public static var keyless: UInt32 { (1 << 20) + 1 }
    /// The highest ID.
    @inlinable public static var last: UInt32 { (1 << 31) - 1 }

    /// Returns the group of a key. It is never 0, which marks a message of a queue without groups.
    ///
    /// - Parameter isWide: whether to choose among the IDs above `keyless`, or among the 2²⁰ below it.
    @inlinable public static func id(ofHash hash: UInt64, isWide: Bool) -> UInt32 {
        let mixed = (hash ^ (hash >> 32)) &* 0x9e37_79b9_7f4a_7c15
        guard isWide else { return UInt32(truncatingIfNeeded: mixed >> 44) + 1 }
        return keyless + 1 + UInt32(truncatingIfNeeded: mixed.multipliedFullWidth(by: UInt64(last - keyless)).high)
    }
}

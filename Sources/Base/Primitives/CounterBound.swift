/// Bounds for counters from a disk or a peer, so that incrementing cannot overflow. Higher values are corrupt.
public enum CounterBound {
    /// The bound for indexes, terms, and frame and record numbers that are read from disk.
    public static let stored: UInt64 = 1 << 56
    /// The bound for indexes and terms from a peer. It is below `stored`, so that later values can still be read back.
    public static let received: UInt64 = 1 << 55
    /// The bound for segment numbers and incarnations that are read from disk.
    public static let segment: UInt32 = 1 << 31
}

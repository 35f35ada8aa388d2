/// A configured limit: a fraction of the memory, or a number of bytes.
package enum ResourceLimit: Hashable, Sendable {
    /// A multiple of the memory available to the process; finite and not negative.
    case relative(Double)
    case absolute(UInt64)

    /// In bytes, at most `UInt64.max`, for a process that has `memory` bytes available.
    package func bytes(memory: UInt64) -> UInt64 {
        switch self {
        case .absolute(let bytes): return bytes
        case .relative(let factor):
            let product = factor * Double(memory)
            guard product > 0 else { return 0 }
            return product < 0x1p63 ? UInt64(product) : .max
        }
    }

    /// Reads a plain decimal number such as `0.6`; nil for anything else and above `limit`.
    package static func relative(_ text: String, upTo limit: Double) -> ResourceLimit? {
        guard text.utf8.allSatisfy({ $0 == UInt8(ascii: ".") || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }),
            let factor = Double(text), factor <= limit
        else { return nil }
        return .relative(factor)
    }

    /// Reads whole bytes with one of RabbitMQ 4's suffixes, in either case: powers of 1,000 as `k` and `kB`, powers of
    /// 1,024 as `Ki` and `KiB`, up to `P`; nil for anything else and above 64 bits.
    package static func absolute(_ text: String) -> ResourceLimit? {
        let digits = text.prefix { $0.isASCII && $0.isNumber }
        guard let number = UInt64(digits), let unit = multiplier(text.dropFirst(digits.count).trimmed.lowercased())
        else { return nil }
        let (bytes, overflows) = number.multipliedReportingOverflow(by: unit)
        return overflows ? nil : .absolute(bytes)
    }

    private static func multiplier(_ suffix: String) -> UInt64? {
        guard let letter = suffix.first else { return 1 }
        let letters: [Character] = ["k", "m", "g", "t", "p"]
        guard let power = letters.firstIndex(of: letter) else { return nil }
        let base: UInt64
        switch suffix.dropFirst() {
        case "", "b": base = 1_000
        case "i", "ib": base = 1_024
        default: return nil
        }
        return (0..<power).reduce(base) { product, _ in product * base }
    }
}

/// A node's limits in bytes.
package struct ResourceLimits: Hashable, Sendable {
    /// The resident size of the process that raises the memory alarm.
    package var memory: UInt64
    /// The free space on the data directory's file system at which the disk alarm is raised.
    package var diskFree: UInt64

    /// With the defaults, only a completely full disk raises an alarm.
    package init(memory: UInt64 = .max, diskFree: UInt64 = 0) {
        self.memory = memory
        self.diskFree = diskFree
    }

    /// The minimum for each quota below. Operators set a tiny memory limit to block publishers, which should not get
    /// them refused. Only the simulator lowers it, and not for transactions.
    package var minQuota = defaultMinQuota
    private static let defaultMinQuota = 16 << 20
    /// Room for one transaction of the largest size, with its bookkeeping.
    private static let largestTransaction: UInt64 = 320 << 20

    /// The bytes that all open transactions of the node may hold: half of the memory limit, or up to three quarters
    /// where half is too little for one transaction of the largest size.
    package var transactions: Int {
        let quota = min(memory / 4 * 3, max(memory / 2, ResourceLimits.largestTransaction))
        return max(ResourceLimits.defaultMinQuota, Int(clamping: quota))
    }

    /// The bytes of replies that the node's clients may leave unread: an eighth of the memory limit.
    package var unreadReplies: Int { max(minQuota, Int(clamping: memory / 8)) }

    /// The bytes of buffered client output and unexecuted input on the node: a quarter of the memory limit.
    package var clients: Int { max(minQuota, Int(clamping: memory / 4)) }

    /// The bytes of messages that the node's shovels and federation links may hold: an eighth of the memory limit.
    package var links: Int { max(minQuota, Int(clamping: memory / 8)) }

    /// The bytes of chunks that the node's stream readers may hold: a sixteenth of the memory limit, within bounds.
    var streamReaders: Int { min(max(Int(clamping: memory / 16), 8 << 20), 256 << 20) }

    /// The bytes of blocked transactions that are freed at a time while a memory alarm lasts: a sixteenth of the limit.
    var transactionAbortBytes: Int { max(minQuota / 2, Int(clamping: memory / 16)) }
}

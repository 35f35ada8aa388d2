package import Primitives

/// Slows down password guessing. After several wrong passwords, further logins for the same user from the same address
/// are refused for a period that doubles with each failure.
///
/// Other addresses and users are not affected. Repeating a recent wrong password does not count as a guess, so an
/// application with an outdated password does not lock out other clients.
package struct LoginThrottle: Sendable {
    /// The number of wrong passwords that cause no lockout.
    package static let allowedFailures = 5
    package static let shortestPause = Interval.seconds(1)
    package static let longestPause = Interval.seconds(60)
    /// The failure count is reset this long after the last guess.
    package static let memory = Interval.seconds(600)
    /// The most pairs of address and user that are tracked. At the limit, the older half is evicted.
    package static let limit = 10_000

    private struct FailureRecord: Sendable {
        var guesses = 0
        /// Hashes of the last passwords, `allowedFailures` at most.
        var recentPasswordHashes: [Int] = []
        var lastGuessAt: Instant
        var pausedUntil = Instant.zero
    }

    /// Keyed by a hash of the address and the user, because a name may be long.
    private var records: [Int: FailureRecord] = [:]
    package var count: Int { records.count }

    package init() {}

    /// The remaining lockout of `user` from `host`; nil if a login may be attempted.
    package func pause(user: String, host: String, now: Instant) -> Interval? {
        guard let record = records[LoginThrottle.key(user, host)], record.pausedUntil > now else { return nil }
        return record.pausedUntil - now
    }

    package mutating func failed(user: String, host: String, password: [UInt8], now: Instant) {
        let key = LoginThrottle.key(user, host)
        var record = records[key] ?? FailureRecord(lastGuessAt: now)
        if now - record.lastGuessAt > LoginThrottle.memory { record = FailureRecord(lastGuessAt: now) }
        let passwordHash = password.hashValue
        guard !record.recentPasswordHashes.contains(passwordHash) else { return }
        if record.recentPasswordHashes.count == LoginThrottle.allowedFailures {
            record.recentPasswordHashes.removeFirst()
        }
        record.recentPasswordHashes.append(passwordHash)
        record.guesses += 1
        record.lastGuessAt = now
        let excess = record.guesses - LoginThrottle.allowedFailures
        if excess > 0 {
            let doubled = Interval(nanoseconds: LoginThrottle.shortestPause.nanoseconds << min(excess - 1, 10))
            record.pausedUntil = now + min(doubled, LoginThrottle.longestPause)
        }
        if records[key] == nil && records.count >= LoginThrottle.limit { evictEntries() }
        records[key] = record
    }

    package mutating func succeeded(user: String, host: String) {
        records[LoginThrottle.key(user, host)] = nil
    }

    private mutating func evictEntries() {
        let median = records.values.map(\.lastGuessAt).sorted()[records.count / 2]
        records = records.filter { $0.value.lastGuessAt > median }
    }

    private static func key(_ user: String, _ host: String) -> Int {
        var hasher = Hasher()
        hasher.combine(network(of: host))
        hasher.combine(user)
        return hasher.finalize()
    }

    /// Returns an IPv4 address unchanged, or the /64 prefix of an IPv6 address, as one machine may own a whole /64.
    package static func network(of host: String) -> String {
        guard host.contains(":") else { return host }
        // An IPv4 client of an IPv6 listener.
        if host.contains("."), let colon = host.lastIndex(of: ":") { return String(host[host.index(after: colon)...]) }
        let halves = host.split(separator: "::", maxSplits: 1, omittingEmptySubsequences: false)
        let head = halves[0].split(separator: ":")
        let tail = halves.count == 2 ? halves[1].split(separator: ":") : []
        let groups = head + Array(repeating: "0", count: max(0, 8 - head.count - tail.count)) + tail
        return groups.prefix(4).joined(separator: ":")
    }
}
